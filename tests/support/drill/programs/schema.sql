CREATE TABLE orders (id int PRIMARY KEY, state text);
CREATE TABLE shipments (id int);
CREATE TABLE warehouses AS SELECT 1 AS id, 0 AS reserved;
-- Each row that a scan visits costs a read from a slow disk. A large table would need a core to be as slow.
CREATE TABLE stored_movements AS SELECT sku, 1 AS amount FROM generate_series(0, 39) sku;
CREATE FUNCTION read_page(amount int) RETURNS bool LANGUAGE plpgsql STABLE COST 0.001
    AS 'BEGIN PERFORM pg_sleep(0.05); RETURN true; END';
CREATE VIEW movements AS SELECT * FROM stored_movements WHERE read_page(amount);
ALTER ROLE CURRENT_USER SET enable_seqscan = off;
ALTER ROLE CURRENT_USER SET jit = off;
CREATE TABLE pricing AS SELECT 0.025::float AS seconds;
CREATE FUNCTION current_price(sku int) RETURNS int LANGUAGE sql
    AS 'SELECT sku FROM pricing, pg_sleep(seconds * (0.7 + 0.6 * random()))';
