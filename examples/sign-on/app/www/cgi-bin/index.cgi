#!/bin/sh
printf 'Content-Type: text/plain\r\n\r\nHello, %s\n' "$HTTP_X_FORWARDED_EMAIL"
