# As in the best-known file for WordPress, only the database has a named volume.
services:
  db:
    image: mariadb:${VERSION}
    pull_policy: never
    restart: always
    environment:
      MYSQL_ROOT_PASSWORD: secret
      MYSQL_DATABASE: wordpress
      MYSQL_USER: wordpress
      MYSQL_PASSWORD: wordpress
      SETTING: ${SETTING}
    volumes: [data:/var/lib/mysql]
    deploy: {update_config: {monitor: 1s}}
  wordpress:
    image: wordpress:${VERSION}
    pull_policy: never
    restart: always
    depends_on: [db]
    ports: ["8080:80"]
    environment:
      WORDPRESS_DB_HOST: db
      WORDPRESS_DB_PASSWORD: wordpress
      WORDPRESS_CONFIG_EXTRA: |
        define('WP_SITEURL', 'http://localhost');
        define('WP_HTTP_BLOCK_EXTERNAL', true);
        define('DISABLE_WP_CRON', true);
      SETTING: ${SETTING}
    deploy: {update_config: {monitor: 1s}}

volumes:
  data:
