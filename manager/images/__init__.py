"""The managers' decisions about the cluster's images: names, holders, orders and the clean-up. All modules are pure."""
