FROM servers AS nginx
COPY site.conf /etc/nginx/sites-enabled/default
COPY assets /app/assets
EXPOSE 80
STOPSIGNAL SIGQUIT
CMD ["nginx", "-g", "daemon off; error_log stderr;"]

FROM servers AS fpm
WORKDIR /app
COPY . .
EXPOSE 9000
STOPSIGNAL SIGQUIT
CMD ["sh", "start.sh"]
