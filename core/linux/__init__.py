"""Interfaces of the Linux kernel that the daemon and the relay share: nftables, iptables and netlink."""
