CREATE ROLE quorate LOGIN PASSWORD 'change me' CONNECTION LIMIT 20;
CREATE SCHEMA quorate;
GRANT USAGE ON SCHEMA quorate TO quorate;
CREATE TABLE quorate.marker (witness text PRIMARY KEY, n bigint NOT NULL, timeline bigint NOT NULL, at timestamptz NOT NULL) WITH (fillfactor = 10);
GRANT SELECT, INSERT, UPDATE ON quorate.marker TO quorate;
