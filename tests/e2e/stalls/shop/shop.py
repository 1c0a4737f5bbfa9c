"""The shop's pages, worker, migration and cron job. Each query has a new connection, so it also needs DNS."""

import os
import sys
import time
from contextlib import closing

import psycopg2

VERSION = os.environ.get("VERSION", "")
DATABASE = "host=db user=postgres password=secret connect_timeout=10"


def query(sql, *values):
    """Run a statement, and return the first value of its result, if it has one."""
    with closing(psycopg2.connect(DATABASE)) as connection:
        connection.autocommit = True
        cursor = connection.cursor()
        cursor.execute(sql, values)
        return cursor.fetchone()[0] if cursor.description else None


def query_until_done(sql):
    """Repeat a statement until the database has run it, so that no program ends because of an outage."""
    while True:
        try:
            return query(sql)
        except psycopg2.OperationalError as error:
            print(error, flush=True)
            time.sleep(1)


def index(_environ):
    return query("SELECT count(*) FROM orders")


def orders(_environ):
    return query("INSERT INTO orders DEFAULT VALUES RETURNING id")


def report(environ):
    """Respond once the worker has packed a new order."""
    order = orders(environ)
    time.sleep(int(environ["QUERY_STRING"].removeprefix("seconds=")))
    while not query("SELECT packed FROM orders WHERE id = %s", order):
        time.sleep(1)
    return order


def application(environ, start_response):
    page = {"/": index, "/orders": orders, "/report": report}[environ["PATH_INFO"]]
    try:
        status, text = "200 OK", page(environ)
    except psycopg2.OperationalError as error:
        status, text = "500 Internal Server Error", " ".join(str(error).split())
    start_response(status, [("Content-Type", "text/plain")])
    return [f"v{VERSION} {text}".encode()]


def work():
    while True:
        query_until_done("UPDATE orders SET packed = true WHERE NOT packed")
        time.sleep(1)


def migrate():
    query_until_done("CREATE TABLE IF NOT EXISTS orders (id serial PRIMARY KEY, packed boolean DEFAULT false)")
    time.sleep(8)
    query_until_done(f"CREATE TABLE IF NOT EXISTS coupons_{VERSION} (code text)")


def tidy():
    time.sleep(6)
    query_until_done("ANALYZE")


if __name__ == "__main__":
    {"work": work, "migrate": migrate, "tidy": tidy}[sys.argv[1]]()
