"""The appliance lab: Sluice's packages in VMs with emulated NICs. docs/develop/testing.md says what each part checks."""
