<?php
// Read the variables of the official image wordpress. WORDPRESS_X_FILE is the path of a file with the value
// of WORDPRESS_X.
function setting(string $name, string $default = ''): string {
    $file = getenv("WORDPRESS_{$name}_FILE");
    return $file ? rtrim(file_get_contents($file), "\r\n") : (getenv("WORDPRESS_$name") ?: $default);
}
foreach (['HOST' => 'mysql', 'USER' => 'wordpress', 'PASSWORD' => '', 'NAME' => 'wordpress'] as $name => $default) {
    define("DB_$name", setting("DB_$name", $default));
}
$table_prefix = setting('TABLE_PREFIX', 'wp_');
define('WP_CONTENT_DIR', '/var/www/html/wp-content');
define('WP_DEBUG', (bool) setting('DEBUG'));
// If no keys are set, WordPress stores new keys in the database, so that all replicas accept the same login.
foreach (['AUTH', 'SECURE_AUTH', 'LOGGED_IN', 'NONCE'] as $name) {
    foreach (["{$name}_KEY", "{$name}_SALT"] as $key) {
        if ($value = setting($key)) {
            define($key, $value);
        }
    }
}
// Behind a proxy that ends TLS, WordPress must still write links with https.
if (($_SERVER['HTTP_X_FORWARDED_PROTO'] ?? '') === 'https') {
    $_SERVER['HTTPS'] = 'on';
}
eval(setting('CONFIG_EXTRA'));
