bind = "0.0.0.0:8000"
threads = 20
