exec php-fpm --fpm-config fpm.conf
