"""An application on psycopg's or asyncpg's pool. application.ts describes its arguments and its output."""
import asyncio
import io
import os
import sys
import threading
import time

driver, uri, table, pause_ms, *first_ids = sys.argv[1:]
pause = int(pause_ms) / 1000
wait_after, bulk = (os.environ.get(f"APP_{name}") for name in ("WAIT_AFTER", "BULK"))
data = "x" * 8_000_000 if bulk else ""
go_on = threading.Event()


def wait_for_start():
    if wait_after == "0":
        os.write(1, b"waiting\n")
        go_on.wait()


def report(row, error=None):
    text = "" if error is None else " ".join(f"{type(error).__name__}: {error}".split())
    os.write(1, f"{row} {time.time_ns() // 1_000_000} {text}\n".encode())


def run_psycopg():
    from psycopg_pool import ConnectionPool

    wait_for_start()
    pool = ConnectionPool(uri, min_size=len(first_ids), open=True)

    def send_bulk(connection, row):
        connection.autocommit = True
        if bulk == "statement":
            connection.execute(f"insert into {table} (id, data) values (%s, %s)", [row, data])
        else:
            with connection.cursor().copy(f"copy {table} (id, data) from stdin") as copy:
                copy.write(f"{row}\t{data}\n")

    def write(row):
        has_written = False
        while True:
            try:
                with pool.connection() as connection:
                    if bulk and has_written:
                        send_bulk(connection, row)
                    else:
                        connection.execute(f"insert into {table} (id) values (%s)", [row])
                has_written = True
                report(row)
            except Exception as error:
                report(row, error)
            row += 1
            time.sleep(pause)
            if wait_after and has_written:
                go_on.wait()

    for first in first_ids:
        threading.Thread(target=write, args=[int(first)]).start()


async def run_asyncpg():
    import asyncpg

    options = {"timeout": int(os.environ["ASYNCPG_TIMEOUT"])} if "ASYNCPG_TIMEOUT" in os.environ else {}
    wait_for_start()
    # The pool connects on demand, so that a failed first connection is reported like any other error.
    pool = await asyncpg.create_pool(uri, min_size=0, max_size=len(first_ids), **options)

    async def insert(connection, row):
        try:
            async with connection.transaction():
                await connection.execute(f"insert into {table} (id) values ($1)", row)
        except asyncpg.InternalClientError:
            # The server has just ended this idle session. The pool would never replace it. See docs/clients.md.
            connection.terminate()
            raise

    async def send_bulk(connection, row):
        if bulk == "statement":
            await connection.execute(f"insert into {table} (id, data) values ($1, $2)", row, data)
        else:
            source = io.BytesIO(f"{row}\t{data}\n".encode())
            await connection.copy_to_table(table, source=source, columns=["id", "data"])

    async def write(row):
        has_written = False
        while True:
            try:
                async with pool.acquire() as connection:
                    await (send_bulk if bulk and has_written else insert)(connection, row)
                has_written = True
                report(row)
            except Exception as error:
                report(row, error)
            row += 1
            await asyncio.sleep(pause)
            if wait_after and has_written and not go_on.is_set():
                await asyncio.to_thread(go_on.wait)

    await asyncio.gather(*(write(int(first)) for first in first_ids))


def end_with_parent():
    for _ in sys.stdin:
        go_on.set()
    os._exit(0)


threading.Thread(target=end_with_parent).start()
if driver == "psycopg":
    run_psycopg()
else:
    asyncio.run(run_asyncpg())
