-- The application's own database. It has two tenants, and knows nothing of Dataprism.
CREATE TABLE people (login text PRIMARY KEY, name text NOT NULL, tenant text NOT NULL, is_member boolean NOT NULL DEFAULT true);

CREATE TABLE tasks (
    id int GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
    tenant text NOT NULL,
    title text NOT NULL CHECK (length(title) BETWEEN 1 AND 200),
    label text NOT NULL DEFAULT 'task',
    stage text NOT NULL DEFAULT 'backlog' CHECK (stage IN ('backlog', 'doing', 'review', 'done')),
    assignee text NOT NULL REFERENCES people,
    moved timestamptz NOT NULL DEFAULT clock_timestamp()
);

INSERT INTO people VALUES
    ('ada', 'Ada Okafor', 'acme'), ('grace', 'Grace Lindqvist', 'acme'), ('hugo', 'Hugo Marchetti', 'acme'),
    ('bob', 'Bob Tanaka', 'bolt'), ('cleo', 'Cleo Ferreira', 'bolt');

INSERT INTO tasks (tenant, title, label, stage, assignee) VALUES
    ('acme', 'Export invoices as CSV', 'feature', 'backlog', 'hugo'),
    ('acme', 'Choose a font for the receipts', 'design', 'backlog', 'grace'),
    ('acme', 'Totals are off by a cent with two discounts', 'bug', 'backlog', 'ada'),
    ('acme', 'Remind customers of unpaid invoices', 'feature', 'backlog', 'grace'),
    ('acme', 'Pay with a saved card', 'feature', 'doing', 'ada'),
    ('acme', 'Redraw the empty basket', 'design', 'doing', 'grace'),
    ('acme', 'Search finds nothing for words with accents', 'bug', 'doing', 'hugo'),
    ('acme', 'Show delivery dates at the checkout', 'feature', 'review', 'hugo'),
    ('acme', 'Renew the certificates', 'task', 'review', 'ada'),
    ('acme', 'Sign in with a passkey', 'feature', 'done', 'ada'),
    ('acme', 'The menu hides the logo on small phones', 'bug', 'done', 'grace'),
    ('acme', 'Move the nightly backup to 3:00', 'task', 'done', 'hugo'),
    ('bolt', 'Plan routes around road works', 'feature', 'backlog', 'bob'),
    ('bolt', 'The map jumps when a courier stops', 'bug', 'doing', 'cleo'),
    ('bolt', 'New icons for cargo bikes', 'design', 'review', 'cleo'),
    ('bolt', 'Send a text on delivery', 'feature', 'done', 'bob');
