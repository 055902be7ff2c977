"""Makes COUNT connections to URI at once, and prints the address that each has taken. Fails unless all reach a master.

psycopg resolves names and tries their addresses by itself. Its module pq leaves both to libpq's PQconnectdb.
"""
import sys
from concurrent.futures import ThreadPoolExecutor

from psycopg import pq

uri, count = sys.argv[1], int(sys.argv[2])


def connect(_):
    connection = pq.PGconn.connect(uri.encode())
    if connection.status != pq.ConnStatus.OK:
        raise ConnectionError(connection.error_message.decode())
    if connection.exec_(b"select pg_is_in_recovery()").get_value(0, 0) != b"f":
        raise ConnectionError("the server is not a master")
    return connection.hostaddr.decode()


with ThreadPoolExecutor(count) as threads:
    print(*threads.map(connect, range(count)))
