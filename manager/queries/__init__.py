"""What controllers, checks and findings need to know about stored objects. All modules are pure."""
