services:
  mysql:
    image: mariadb
    volumes:
      - mysql_data:/var/lib/mysql
    restart: always
    environment:
      MYSQL_ROOT_PASSWORD: rootpass
      MYSQL_DATABASE: wordpress
      MYSQL_USER: wordpress
      MYSQL_PASSWORD: wordpress

  wordpress:
    image: wordpress
    depends_on:
      - mysql
    deploy:
      mode: replicated
      replicas: 2
    ports:
      - "8080:80"
    x-routes:
      - host: ${BLOG_HOST:-blog.test}
        port: 80
    environment:
      WORDPRESS_DB_HOST: mysql:3306
      WORDPRESS_DB_USER: wordpress
      WORDPRESS_DB_PASSWORD: wordpress
      WORDPRESS_DB_NAME: wordpress

  dump: # keeps one file for each day of the week
    image: mariadb
    x-cron: {schedule: "30 2 * * *", timeout: 1h}
    volumes:
      - dumps:/dumps
    environment:
      MYSQL_PWD: wordpress
    entrypoint:
      - sh
      - -ec
      - |
        file=/dumps/wordpress-$$(date +%a).sql
        mariadb-dump --host=mysql --user=wordpress --single-transaction wordpress >/dumps/unfinished
        mv /dumps/unfinished $$file
        echo "wrote $$file"

volumes:
  dumps:
  mysql_data:
