"""Prints the rows that a query reads, and its processor time in seconds."""

import sys
import time

from chdb import session

directory, query = sys.argv[1:]
with session.Session(directory) as db:
    # Background merges would count as the query's time.
    db.query("SYSTEM STOP MERGES")
    while str(db.query("SELECT count() FROM system.merges", "CSV")).strip() != "0":
        time.sleep(0.3)

    before = time.process_time()
    result = db.query(query, "CSV")
    print(result.storage_rows_read(), time.process_time() - before)
