"""A client with psycopg 3. client.ts describes the requests."""
import json
import os
import sys

import psycopg

connection = psycopg.connect(os.environ["DATABASE_URL"])


def execute(sql):
    connection.execute(sql)


def stream(_):
    with connection.cursor("posts") as cursor:
        cursor.itersize = 5
        return [row[1] for row in cursor.execute("select * from posts order by id")]


def count(limit):
    """psycopg prepares a statement after five runs, and closes the oldest one when it has more than 100."""
    return [
        max(connection.execute(f"select {number} + %s", [0]).fetchone()[0] for _ in range(7))
        for number in range(int(limit))
    ]


actions = {
    "version": lambda _: f"psycopg {psycopg.__version__}, libpq {psycopg.pq.version() // 10000}",
    "execute": execute,
    "add": lambda title: connection.execute("insert into posts (title) values (%s) returning id", [title]).fetchone()[0],
    "find": lambda id: connection.execute("select * from posts where id = %s", [int(id)]).fetchone()[1],
    "list": lambda _: [row[1] for row in connection.execute("select * from posts where id > %s order by id", [0])],
    "stream": stream,
    "count": count,
}

# By default, psycopg begins a transaction before every statement.
for line in sys.stdin:
    mode, action, argument = line.rstrip("\n").split(" ", 2)
    try:
        answer = {"result": actions[action](argument)}
        connection.rollback() if mode == "rollback" else connection.commit()
    except psycopg.Error as error:
        answer = {"error": str(error)}
        connection.rollback()
    print(json.dumps(answer), flush=True)
