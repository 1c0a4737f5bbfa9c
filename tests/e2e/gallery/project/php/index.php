<?php
$path = parse_url($_SERVER["REQUEST_URI"], PHP_URL_PATH);
require "bootstrap.php";

if ($path == "/orders" && getenv("CACHE_HOST")) {
    $cache = fsockopen(getenv("CACHE_HOST"), 6379);
    fwrite($cache, "INCR orders\r\n");
    fgets($cache);
}
if ($path == "/report") {
    sleep((int) $_GET["seconds"]);
}
echo $version;
if ($path == "/") {
    echo ' <script src="/' . glob("assets/*")[0] . '"></script>';
}
