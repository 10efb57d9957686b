"""Creates the tables on standard input, waits for a condition, and prints the results of queries."""

import sys
import time

from chdb import session

directory, condition, *queries = sys.argv[1:]
with session.Session(directory) as db:
    for statement in filter(str.strip, sys.stdin.read().split(";\n")):
        try:
            db.query(statement)
        except RuntimeError as error:
            # chdb reports this for a Kafka table, although it creates it.
            if "Shutdown was called" not in str(error):
                raise
    while str(db.query(condition, "CSV")).strip() != "1":
        time.sleep(0.3)
    for query in queries:
        print(db.query(query, "CSV"), end="")
