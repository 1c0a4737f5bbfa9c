FROM django
CMD ["redis-server", "--protected-mode", "no", "--save", ""]
