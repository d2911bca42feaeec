# The main job on a machine that has nothing but the package: a file into views, pushed events, and their rows.
# shellcheck shell=bash
set -euo pipefail
cd /tmp
export DATAPRISM_HTTP=127.0.0.1:$PORT DATAPRISM_URL=http://127.0.0.1:$PORT
command -v swift >/dev/null && { echo "there is a Swift here"; exit 1; }
is() { if [ "$2" = "$3" ]; then echo "ok: $1"; else printf 'WRONG: %s\n  expected: %s\n  got:      %s\n' "$1" "$2" "$3"; exit 1; fi; }

is "the version" "dataprism" "$(dataprism --version | cut -d ' ' -f 1)"
bash -c '. /usr/share/bash-completion/completions/dataprism && complete -p dataprism' >/dev/null
grep -q '^ExecStart=/usr/bin/dataprism node$' /lib/systemd/system/dataprism.service
is "its librdkafka" /usr/lib/dataprism/librdkafka.so.1 "$(realpath "$(ldd /usr/bin/dataprism | awk '/librdkafka/ { print $3 }')")"
test -s /etc/ssl/certs/ca-certificates.crt
test -s /usr/share/man/man1/dataprism.1.gz
test -s /usr/share/doc/dataprism/docs/operating.md
dataprism dev /usr/share/dataprism/examples/auctions.sql --data example --check >/dev/null

printf 'id,customer,amount\n1,Zoë,12.50\n2,Bob,7.25\n3,Zoë,1.00\n' >orders.csv
cat >job.sql <<'SQL'
CREATE TABLE orders (id bigint, customer text, amount numeric) WITH (connector = 'file', path = '/tmp/orders.csv', format = 'csv', header = 'true');
CREATE TABLE visits (customer text, at timestamp) WITH (connector = 'http');
CREATE MATERIALIZED VIEW revenue AS SELECT customer, sum(amount) AS total FROM orders GROUP BY customer;
CREATE MATERIALIZED VIEW visitors AS SELECT customer, count(*) AS visits FROM visits GROUP BY customer;
SQL
touch node.log
dataprism dev job.sql --data data >node.log 2>&1 &
node=$!
trap 'kill $node 2>/dev/null || true' EXIT
for _ in $(seq 600); do
  grep -q '^ready' node.log && break
  kill -0 $node || { cat node.log; exit 1; }
  sleep 0.1
done
ask() { dataprism sql --csv -c "$1" | tail -n +2; }
dataprism sql -c "INSERT INTO visits VALUES ('Zoë', now()), ('Bob', now()), ('Zoë', now())" >/dev/null
for _ in $(seq 600); do [ "$(ask 'SELECT * FROM revenue' | wc -l)" = 2 ] && break; sleep 0.1; done
is "a file's view" "Bob,7.25 Zoë,13.50" "$(ask 'SELECT * FROM revenue ORDER BY customer' | xargs)"
for _ in $(seq 600); do [ "$(ask 'SELECT * FROM visitors' | wc -l)" = 2 ] && break; sleep 0.1; done
is "a view of events" "Bob,1 Zoë,2" "$(ask 'SELECT * FROM visitors ORDER BY customer' | xargs)"
is "a time zone" 14 "$(ask "SELECT extract(hour FROM timestamptz '2026-07-01 12:00Z' AT TIME ZONE 'Europe/Berlin')")"
kill $node
wait $node
echo "ok: it stops when asked to"
