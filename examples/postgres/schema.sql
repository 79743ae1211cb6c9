-- A deleted user keeps its row, with a NULL profile. The row's version then prevents a late write
-- from restoring the user.
CREATE TABLE users (
    id text PRIMARY KEY,
    profile json,
    version bigint NOT NULL DEFAULT 0
);

INSERT INTO users (id, profile) VALUES ('1', '{"name":"Ada"}'), ('2', '{"name":"Grace"}');

-- A NULL profile deletes the user. A write that is repeated or arrives late changes nothing,
-- and the function then returns NULL.
CREATE FUNCTION store_user(id text, profile json, version bigint) RETURNS boolean LANGUAGE sql AS $$
    INSERT INTO users (id, profile, version) VALUES ($1, $2, $3)
    ON CONFLICT (id) DO UPDATE SET profile = excluded.profile, version = excluded.version
    WHERE users.version < excluded.version
    RETURNING true
$$;

CREATE ROLE cache LOGIN PASSWORD 'example';
GRANT SELECT, INSERT, UPDATE ON users TO cache;
