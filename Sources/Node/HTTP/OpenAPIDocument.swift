// tidy: long lines, because this is a JSON document.
internal import Foundation

/// The OpenAPI 3.1 document of the HTTP interface. A test compares it with the registered routes, in both directions.
enum OpenAPIDocument {
    static let text: String = RouteRule.all.reduce(routes) { text, route in
        guard route.value != .nobody, let path: Range<String.Index> = text.range(of: "\"\(route.key)\":{"),
            let answers: Range<String.Index> = text[path.upperBound...].range(of: "\"responses\":{")
        else { return text }
        let error: String = "{\"$ref\":\"#/components/responses/error\"}"
        return text.replacingCharacters(
            in: answers, with: "\"x-needs\":\"\(route.value.rawValue)\",\"responses\":{\"401\":\(error),")
    }

    /// Without what each route needs.
    private static let routes: String = """
        {"openapi":"3.1.0",
        "info":{"title":"Dataprism","version":"1","description":"Events in, queryable views out. Rows are NDJSON: integers and numerics as numbers with all digits, doubles as the shortest number that reads back (\\"NaN\\", \\"Infinity\\", \\"-Infinity\\" as strings), timestamps and intervals as PostgreSQL's text, NULL as null."},
        "security":[{},{"token":[]},{"password":[]},{"certificate":[]}],
        "paths":{
        "/sql":{"post":{"operationId":"sql","summary":"Runs SQL statements; answers the rows of the last query.","parameters":[{"$ref":"#/components/parameters/after"},{"$ref":"#/components/parameters/timeout"},{"$ref":"#/components/parameters/query_timeout"},{"name":"arg","in":"query","required":false,"description":"The value of $1; repeat it for $2 and so on. It is never read as SQL.","schema":{"type":"array","items":{"type":"string"}}}],
        "requestBody":{"required":true,"content":{"text/plain":{"schema":{"type":"string","maxLength":1048576},"example":"SELECT 1 AS one"}}},
        "responses":{"200":{"$ref":"#/components/responses/rows"},"400":{"$ref":"#/components/responses/error"},"404":{"$ref":"#/components/responses/error"},"408":{"$ref":"#/components/responses/error"},"409":{"$ref":"#/components/responses/error"},"413":{"$ref":"#/components/responses/error"},"415":{"$ref":"#/components/responses/error"},"403":{"$ref":"#/components/responses/error"},"421":{"$ref":"#/components/responses/error"},"422":{"$ref":"#/components/responses/error"},"429":{"$ref":"#/components/responses/error"},"503":{"$ref":"#/components/responses/error"},"504":{"$ref":"#/components/responses/error"},"507":{"$ref":"#/components/responses/error"}}}},
        "/topics/{topic}/records":{"post":{"operationId":"append","summary":"Appends NDJSON records to a topic; answers when they are durable.","description":"Every line is stored. A line that the table cannot decode, or whose event time is too far ahead, becomes a row of <topic>.dead and is listed in errors. So does a late line, if the node knows that at once; otherwise may_be_late counts the accepted lines that may still turn out late. refused has the first of each kind and what to do. notes says how the text was read, if that may surprise you. {\\"_deleted\\":true,…} with the key's columns deletes a row of an upsert table. All lines are stored or none. The body may be compressed (Content-Encoding: gzip or zstd).",
        "parameters":[{"name":"topic","in":"path","required":true,"schema":{"type":"string"}},{"name":"Idempotency-Key","in":"header","required":false,"schema":{"type":"string","minLength":1,"maxLength":128,"pattern":"^[A-Za-z0-9._-]+$"}},{"name":"origin","in":"query","required":false,"description":"The sender's name, such as a device's. Records of other origins do not make these late.","schema":{"type":"string","minLength":1,"maxLength":256}},{"name":"judged","in":"query","required":false,"description":"Wait until the records are judged, so that none is left in doubt. If that takes longer than timeout, notice says so.","schema":{"type":"boolean"}},{"name":"strict","in":"query","required":false,"description":"Answer 422 if no record was usable. The records are stored all the same.","schema":{"type":"boolean"}},{"$ref":"#/components/parameters/timeout"}],
        "requestBody":{"required":true,"content":{"application/x-ndjson":{"schema":{"type":"string"},"example":"{\\"id\\":1}"}}},
        "responses":{"200":{"description":"Durable.","content":{"application/json":{"schema":{"type":"object","required":["token","records","offsets","errors"],"properties":{"token":{"type":"string"},"records":{"type":"integer"},"repeated":{"type":"boolean"},"offsets":{"type":"array","items":{"type":"object","properties":{"partition":{"type":"integer"},"offset":{"type":"integer"},"count":{"type":"integer"}}}},"errors":{"type":"array","items":{"type":"object","properties":{"line":{"type":"integer"},"code":{"type":"string"},"message":{"type":"string"}}}},"accepted":{"type":"integer"},"malformed":{"type":"integer"},"skewed":{"type":"integer"},"late":{"type":"integer"},"may_be_late":{"type":"integer"},"notice":{"type":"string"},"notes":{"type":"array","items":{"type":"string"}},"refused":{"type":"array","items":{"type":"object","properties":{"line":{"type":"integer"},"code":{"type":"string"},"message":{"type":"string"},"hint":{"type":"string"}}}}}}}}},"400":{"$ref":"#/components/responses/error"},"404":{"$ref":"#/components/responses/error"},"408":{"$ref":"#/components/responses/error"},"409":{"$ref":"#/components/responses/error"},"413":{"$ref":"#/components/responses/error"},"415":{"$ref":"#/components/responses/error"},"403":{"$ref":"#/components/responses/error"},"421":{"$ref":"#/components/responses/error"},"422":{"$ref":"#/components/responses/error"},"503":{"$ref":"#/components/responses/error"},"507":{"$ref":"#/components/responses/error"}}}},
        "/views":{"get":{"operationId":"views","summary":"Lists the materialized views.","responses":{"200":{"description":"The views.","content":{"application/json":{"schema":{"type":"array","items":{"type":"object"}}}}},"403":{"$ref":"#/components/responses/error"},"421":{"$ref":"#/components/responses/error"}}}},
        "/views/{view}":{"get":{"operationId":"view","summary":"Rows of a view.","parameters":[{"name":"view","in":"path","required":true,"schema":{"type":"string"}},{"name":"key","in":"query","required":false,"description":"A value of the view's key. Repeat it for each key column.","schema":{"type":"array","items":{"type":"string"}}},{"name":"where","in":"query","required":false,"description":"An SQL expression over the view's columns.","schema":{"type":"string"}},{"name":"order","in":"query","required":false,"description":"column [desc], …","schema":{"type":"string"}},{"name":"limit","in":"query","required":false,"schema":{"type":"integer","minimum":0,"maximum":9223372036854775807}},{"$ref":"#/components/parameters/after"},{"$ref":"#/components/parameters/timeout"},{"$ref":"#/components/parameters/query_timeout"}],
        "responses":{"200":{"$ref":"#/components/responses/rows"},"400":{"$ref":"#/components/responses/error"},"404":{"$ref":"#/components/responses/error"},"408":{"$ref":"#/components/responses/error"},"413":{"$ref":"#/components/responses/error"},"403":{"$ref":"#/components/responses/error"},"421":{"$ref":"#/components/responses/error"},"422":{"$ref":"#/components/responses/error"},"429":{"$ref":"#/components/responses/error"},"503":{"$ref":"#/components/responses/error"},"504":{"$ref":"#/components/responses/error"}}}},
        \(admin),
        "/status":{"get":{"operationId":"status","summary":"What the node is doing.","responses":{"200":{"description":"The status.","content":{"application/json":{"schema":{"type":"object"}}}},"403":{"$ref":"#/components/responses/error"},"421":{"$ref":"#/components/responses/error"}}}},
        "/healthz":{"get":{"operationId":"healthz","summary":"The process lives.","responses":{"200":{"description":"Alive.","content":{"application/json":{"schema":{"type":"object"}}}},"403":{"$ref":"#/components/responses/error"},"421":{"$ref":"#/components/responses/error"}}}},
        "/readyz":{"get":{"operationId":"readyz","summary":"The node covers the log's end as it was at the start.","responses":{"200":{"description":"Reads are served. trouble says what is wrong with the log, if anything is: pushes may be refused. connectors has the sources and sinks that do not go on, with the reason.","content":{"application/json":{"schema":{"type":"object","required":["status","epoch"],"properties":{"status":{"type":"string"},"epoch":{"type":"integer"},"trouble":{"type":"string"},"connectors":{"type":"object","additionalProperties":{"type":"string"}}}}}}},"403":{"$ref":"#/components/responses/error"},"421":{"$ref":"#/components/responses/error"},"503":{"$ref":"#/components/responses/error"}}}},
        "/metrics":{"get":{"operationId":"metrics","summary":"Metrics for Prometheus.","responses":{"200":{"description":"Prometheus text.","content":{"text/plain":{"schema":{"type":"string"}}}},"403":{"$ref":"#/components/responses/error"},"421":{"$ref":"#/components/responses/error"}}}},
        "/openapi.json":{"get":{"operationId":"openapi","summary":"This document.","responses":{"200":{"description":"OpenAPI 3.1.","content":{"application/json":{"schema":{"type":"object"}}}},"403":{"$ref":"#/components/responses/error"},"421":{"$ref":"#/components/responses/error"}}}}},
        "components":{"securitySchemes":{"token":{"type":"http","scheme":"bearer","description":"A token of CREATE TOKEN, or of an identity provider. Once a node asks for log-ins, x-needs says what each route needs."},"password":{"type":"http","scheme":"basic"},"certificate":{"type":"mutualTLS"}},"parameters":{"query_timeout":{"name":"query_timeout","in":"query","required":false,"description":"The most seconds that the whole answer may take. After that the answer is 408, or the connection ends if rows were sent already. By default, the first row must come within 60 seconds.","schema":{"type":"number","minimum":0,"maximum":3600}},"after":{"name":"after","in":"query","required":false,"description":"A frontier token that the answer must cover. May be repeated.","schema":{"type":"array","items":{"type":"string"}}},"timeout":{"name":"timeout","in":"query","required":false,"description":"How many seconds to wait for after. Then the answer is 504.","schema":{"type":"number","minimum":0,"maximum":300}}},
        "responses":{"rows":{"description":"One JSON object per row; statements without rows answer one object each with their result.","headers":{"Dataprism-Epoch":{"schema":{"type":"string"}},"Dataprism-Frontier":{"schema":{"type":"string"}},"Dataprism-Columns":{"description":"The column names, percent-encoded and separated by commas. Absent if longer than 4096 bytes.","schema":{"type":"string"}},"Dataprism-Stale":{"description":"Stopped tables and suspended views, percent-encoded and separated by commas. The rows show their last known state.","schema":{"type":"string"}}},"content":{"application/x-ndjson":{"schema":{}}}},"error":{"description":"What is wrong, and what to do.","content":{"application/json":{"schema":{"type":"object","required":["code","message"],"properties":{"code":{"type":"string"},"message":{"type":"string"},"position":{"type":"integer"},"hint":{"type":"string"}}}}}}}}}
        """

    /// The operator's interface, whose routes describe themselves.
    private static let admin = AdminRoutes.all.map(\.document).map { path, methods in
        "\"\(path)\":\(methods.text)"
    }.joined(separator: ",\n")

    /// The paths of the document with their methods, in upper case and sorted.
    static let paths: [String: [String]] = {
        do {
            let document = try JSONSerialization.jsonObject(with: Data(text.utf8)) as? [String: Any]
            let paths = document?["paths"] as? [String: [String: Any]] ?? [:]
            return paths.mapValues { $0.keys.map { $0.uppercased() }.sorted() }
        } catch {
            preconditionFailure("the OpenAPI document is not JSON: \(error)")
        }
    }()

    /// The methods of a request's path. Empty if there is no such path.
    static func methods(of path: String) -> [String] {
        let parts = path.split(separator: "/")
        let match = paths.first { template, _ in
            let names = template.split(separator: "/")
            return names.count == parts.count && zip(names, parts).allSatisfy { $0.hasPrefix("{") || $0 == $1 }
        }
        return match?.value ?? []
    }
}
