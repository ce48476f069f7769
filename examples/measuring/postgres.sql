CREATE ROLE quorate LOGIN PASSWORD 'change me' CONNECTION LIMIT 20;
CREATE SCHEMA quorate;
GRANT USAGE ON SCHEMA quorate TO quorate;
CREATE TABLE quorate.marker (witness text PRIMARY KEY, n bigint NOT NULL, timeline bigint NOT NULL, at timestamptz NOT NULL) WITH (fillfactor = 10);
GRANT SELECT, INSERT, UPDATE ON quorate.marker TO quorate;

-- Lists the replicas. The role pg_monitor would also reveal the queries of all users.
CREATE FUNCTION quorate.senders() RETURNS TABLE (name text, state text, sync text, sent numeric, flushed numeric)
  LANGUAGE sql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
  AS $$ SELECT application_name, state, sync_state, sent_lsn - '0/0', flush_lsn - '0/0' FROM pg_stat_replication $$;

-- Reads the history file of a timeline. It cannot read other files.
CREATE FUNCTION quorate.history(timeline int) RETURNS text
  LANGUAGE sql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
  AS $$ SELECT pg_read_file('pg_wal/' || upper(lpad(to_hex(timeline), 8, '0')) || '.history', 0, 500000, true) $$;

-- Measures how many milliseconds restore_command needs to report a missing file.
-- Omit this function if the role must not run your restore_command.
CREATE FUNCTION quorate.archive_wait() RETURNS bigint
  LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
DECLARE began timestamptz := clock_timestamp();
BEGIN
  EXECUTE format('COPY (SELECT WHERE false) TO PROGRAM %L', '(' || replace(replace(replace(replace(current_setting('restore_command'),
    '%f', '7FFFFFFF.history'), '%p', 'pg_wal/RECOVERYPROBE'), '%r', repeat('0', 24)), '%%', '%') || E'\n) >/dev/null 2>&1; true');
  RETURN extract(epoch FROM clock_timestamp() - began) * 1000;
END $$;

-- Returns the row count and checksum of a table that quorate_reader may read. The role quorate never sees the rows.
CREATE ROLE quorate_reader;
CREATE FUNCTION quorate.digest(name text) RETURNS text
  LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET row_security = off
  SET timezone = 'UTC' SET datestyle = 'ISO' SET intervalstyle = 'postgres' SET extra_float_digits = 1 SET bytea_output = 'hex' AS $$
DECLARE digest text;
BEGIN
  IF (SELECT relkind NOT IN ('r', 'p') OR relpersistence <> 'p' FROM pg_class WHERE oid = name::regclass) THEN RAISE '% is not a replicated table', name; END IF;
  EXECUTE format($q$ SELECT count(*) || ' ' || left(md5(coalesce(sum(hashtextextended((t.*)::text, 0)), 0)::text), 16) FROM %s t $q$, name::regclass) INTO digest;
  RETURN digest;
END $$;
ALTER FUNCTION quorate.digest OWNER TO quorate_reader;

REVOKE ALL ON ALL FUNCTIONS IN SCHEMA quorate FROM PUBLIC;
GRANT EXECUTE ON ALL FUNCTIONS IN SCHEMA quorate TO quorate;
