# Builds and installs the packages, then runs the demo and the guides with the installed programs.
# It changes the system, so ./scripts/soak debian runs it in a root of its own.
# usage: guides.sh demo|release [PART...]
# shellcheck shell=bash source=scripts/lib.sh
source scripts/lib.sh

profile=$1 parts=("${@:2}")
# evpn_lease follows steps 1 to 4 of its guide, and evpn_anycast adds step 5.
((${#parts[@]} > 0)) || parts=(evpn_lease evpn_anycast ovn_guide)

need_packages "${BUILD_PACKAGES[@]}" "${LAB_PACKAGES[@]}" "${JUDGE_PACKAGES[@]}" "${PEER_PACKAGES[@]}"
listed=$("$PYTHON" -m lab.e2e.catalog packages-of "${parts[@]}")
need_declared "$listed"

options=()
if [[ $profile == demo ]]; then
    note "building sluiced, sluice and sluice-witness"
    build_binaries
    options=(--binaries "$SLUICE_TARGET/demo")
fi
./scripts/package "${options[@]}"
# A changed tree has the same version.
apt_install --reinstall --allow-downgrades "$SLUICE_TARGET"/debian/sluice*.deb

printf '\n== Debian %s\n' "$(</etc/debian_version)"
# shellcheck disable=SC2016
dpkg-query --show --showformat='${db:Status-Status} ${Package} ${Version}\n' |
    sed -En 's/^installed ((sluice\S*|dpdk|frr|gobgpd|openvswitch-switch|ovn-central|python3) )/\1/p'

failed=()
printf '\n== ./scripts/demo --installed --check\n'
./scripts/demo --installed --check || failed+=("the demo")
printf '\n== %s\n' "${parts[*]}"
SLUICED=/usr/sbin/sluiced SLUICE=/usr/bin/sluice SLUICE_WITNESS=/usr/sbin/sluice-witness \
    lab e2e "${parts[@]}" || failed+=("the lab")
((${#failed[@]} == 0)) || die "on Debian $(</etc/debian_version), checks have failed in ${failed[0]}${failed[1]+ and ${failed[1]}}"
note "the demo and ${parts[*]} pass on Debian $(</etc/debian_version), with the installed packages"
