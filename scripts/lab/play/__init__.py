"""The playground of `./scripts/demo --play`: a running site, its web page, and a shell to operate it from."""
