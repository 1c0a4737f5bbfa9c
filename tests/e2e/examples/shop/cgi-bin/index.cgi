#!/bin/sh
printf 'Content-Type: text/plain\r\n\r\n'
echo "Shop version $(cat /app/version): $(/app/report)"
