"""What every backend of the executor must do: the `cases`, and the `sandbox` that runs them on a real backend."""
