/// The contents of the files that `dataprism new project` writes: settings, a README, a CI job, and a small example
/// pipeline with tests.
struct ProjectTemplate {
    let name: String
    let hasExample: Bool

    var files: [(path: String, text: String)] {
        frame + (hasExample ? Self.example : ["sql", "seeds", "tests"].map { ("\($0)/.gitkeep", "") })
    }

    /// The first commands that the user should run.
    var steps: String {
        guard hasExample else { return "  # write tables and views into sql/, and then:\n  dataprism dev --watch" }
        return """
              dataprism test
              dataprism dev --watch
              # in another terminal:
              dataprism push orders samples/orders.csv
              dataprism tail revenue
            """
    }

    private var frame: [(path: String, text: String)] {
        [
            (Project.fileName, settings), ("README.md", readMe),
            (".gitignore", "/data/\n/test-results.xml\n__pycache__/"),
            ("plugins/.gitkeep", ""), ("ci.sh", Self.script), (".github/workflows/dataprism.yml", Self.workflow),
        ]
    }

    private var settings: String {
        """
        # Releases know the project by this name.
        name: \(name)

        # A release that loses data or shows it to more people is blocked, until its effect is accepted here or with --accept.
        accept: []

        # In SQL, ${name} stands for a variable's value.
        variables:\(hasExample ? "\n  large_order: 100" : "")

        # Choose one with --env. Each may have a url and variables.
        environments:
          staging:
            # url: https://staging.example.com:7070
          production:
            # url: https://production.example.com:7070
            variables:\(hasExample ? "\n      large_order: 1000" : "")
        """
    }

    private var readMe: String {
        """
        # \(name)

        A Dataprism project. `sql/` has its tables and views, `seeds/` its reference data, and `tests/` its test cases.

        ```sh
        \(steps.split(separator: "\n").map { $0.dropFirst(2) }.joined(separator: "\n"))
        ```

        Put the addresses of your nodes into `project.yaml`. Then `ci.sh` shows what a change would do on staging, and
        `dataprism release apply --env production` releases it.
        """
    }

    private static let script: String = """
        #!/bin/sh
        # For a pull request, in any CI system. It needs DATAPRISM_TOKEN if staging asks for a log-in.
        set -eu
        cd "$(dirname "$0")"
        dataprism test --junit test-results.xml
        dataprism release plan --env staging "$@"
        # Stages the change, prints the diff, and discards it. The exit code is 3 if the gate would block it.
        dataprism release preview --env staging "$@"
        """

    private static let workflow: String = """
        # In the repository's settings, set the variable DATAPRISM_ARCHIVE to the URL of Dataprism's .tar.gz,
        # and the secret DATAPRISM_TOKEN to a token for staging.
        name: dataprism
        on: pull_request
        permissions:
          contents: read
        defaults:
          run:
            shell: bash
        jobs:
          preview:
            runs-on: ubuntu-latest
            steps:
              - uses: actions/checkout@v4
              - name: Install Dataprism
                env:
                  DATAPRISM_ARCHIVE: ${{ vars.DATAPRISM_ARCHIVE }}
                run: |
                  curl -fsSL "${DATAPRISM_ARCHIVE:?}" | tar -xz --strip-components 1 -C "$RUNNER_TEMP"
                  echo "$RUNNER_TEMP/bin" >>"$GITHUB_PATH"
              - name: Test, stage and print the diff
                env:
                  DATAPRISM_TOKEN: ${{ secrets.DATAPRISM_TOKEN }}
                run: |
                  echo '~~~' >>"$GITHUB_STEP_SUMMARY"
                  sh ci.sh 2>&1 | tee -a "$GITHUB_STEP_SUMMARY"
        """

    private static let example: [(path: String, text: String)] = [
        (
            "sql/orders.sql",
            """
            -- It takes pushes. A record replaces the earlier one with its key.
            CREATE TABLE orders (id bigint PRIMARY KEY, country text NOT NULL, amount numeric(10, 2) NOT NULL);
            """
        ),
        (
            "sql/revenue.sql",
            """
            -- regions comes from seeds/regions.csv.
            CREATE MATERIALIZED VIEW revenue AS
            SELECT coalesce(r.region, 'other') AS region, count(*) AS orders, sum(o.amount) AS total
            FROM orders o LEFT JOIN regions r ON r.country = o.country
            GROUP BY 1;

            CREATE MATERIALIZED VIEW large_orders AS
            SELECT id, country, amount FROM orders WHERE amount >= ${large_order};

            -- A release that changes these rows is blocked, unless it is forced.
            GATE revenue UNCHANGED;
            """
        ),
        (
            "sql/alerts.sql",
            "CREATE ALERT negative_amount AS\nSELECT id::text AS id, amount FROM orders WHERE amount < 0;"
        ),
        ("grants.sql", "CREATE ROLE analyst;\nGRANT SELECT ON revenue TO analyst;"),
        ("seeds/regions.csv", "country,region\nNL,west\nDE,central\nSE,north"),
        ("samples/orders.csv", "id,country,amount\n1,NL,25.00\n2,NL,120.50\n3,DE,80.00\n4,SE,640.00\n5,JP,15.25"),
        (
            "tests/revenue.test",
            """
            case a region adds up its orders
              given orders
                | id | country | amount |
                | 1  | NL      | 10     |
                | 2  | NL      | 5.50   |
                | 3  | JP      | 7      |
              expect revenue
                | region | orders | total |
                | west   | 2      | 15.50 |
                | other  | 1      | 7     |
              expect negative_amount is empty

            case a negative amount fires the alert
              given orders
                | id | country | amount |
                | 1  | NL      | -5     |
              expect negative_amount
                | status |
                | firing |
            """
        ),
    ]
}
