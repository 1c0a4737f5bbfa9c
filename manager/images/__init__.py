"""The cluster's images: names, holders, orders, downloads and the clean-up."""
