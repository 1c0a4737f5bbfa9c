"""The settings of services, volumes and routes that Docker's specs lack, and the labels that store them."""
