<?php
$version = file_get_contents("version");
