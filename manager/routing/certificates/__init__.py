"""The certificates of routes: which ones are needed, who issues them, and which one a host gets."""
