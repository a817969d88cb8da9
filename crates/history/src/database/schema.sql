-- A `time` is a timestamp less 2^63, so that it sorts as a signed number.
-- A `record` is a protobuf message behind the first 4 bytes of its SHA-256.
-- subjects.rs adds the table `subjects` when it is first needed, and searching.rs the table `lost`.

-- Row 0 is about the whole history, the others about one room each (books.rs).
CREATE TABLE books(room INTEGER PRIMARY KEY, record);

-- rows.rs explains the columns.
CREATE TABLE messages(seq INTEGER PRIMARY KEY, room, kind, shown, wall, size,
    time, id, share, subject, run, number, lines, lead, large, said, exact, dated, arrived, turn, origin, start,
    version, data);
CREATE INDEX by_time ON messages(room, kind, time, id);
CREATE INDEX by_share ON messages(room, share, time, size);
CREATE INDEX by_turn ON messages(room, turn) WHERE turn IS NOT NULL;
CREATE INDEX by_number ON messages(room, share, run, number) WHERE run != 0 AND size IS NOT NULL;
CREATE INDEX by_shown ON messages(room, kind, shown, time, id) WHERE lead != 0;
CREATE INDEX waiting ON messages(room, time, id) WHERE turn IS NULL AND size IS NOT NULL;
CREATE INDEX large ON messages(room, turn) WHERE large AND size IS NOT NULL;

CREATE TABLE retained(imported, room, kind, shown, wall, size,
    time, id, share, subject, run, number, lines, lead, large, said, exact, dated, arrived, turn, origin, start,
    version, data);
CREATE UNIQUE INDEX by_subject ON retained(room, subject);

-- What each class of each author has in a room. The room's row in `books` overrides the shares that changed last.
CREATE TABLE shares(room, share, count, cost, PRIMARY KEY(room, share)) WITHOUT ROWID;
CREATE INDEX by_cost ON shares(room, cost, count);

-- `period` is a coarse `said`. `emptied`: since when the run has no message.
CREATE TABLE runs(room, author, run, changed, said, period, emptied, record, PRIMARY KEY(room, author, run)) WITHOUT ROWID;
CREATE INDEX by_change ON runs(room, changed, said);
CREATE INDEX by_period ON runs(room, period);
CREATE INDEX emptied ON runs(emptied) WHERE emptied IS NOT NULL;

-- Imported files that are still there, by SHA-256. `open` has a bit for each message, set if it is yet to be imported.
CREATE TABLE imports(hash PRIMARY KEY, open) WITHOUT ROWID;
