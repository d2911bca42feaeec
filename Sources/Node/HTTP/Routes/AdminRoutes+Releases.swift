internal import Commands
internal import Coordination
internal import Dataflow
internal import Foundation
internal import HTTPTypes
internal import Hummingbird
internal import Releases
internal import Session

// The HTTP routes behind `dataprism release`. A *release* deploys changed SQL to a running pipeline: the new views are
// built beside the old ones (stage), compared with them (diff), and then take over (switch), unless the *gate*, a set
// of checks, blocks that. There is one route for each step. The routes only parse the request and call `Releaser`,
// which does the work and checks the client's rights on the tables and views that the step touches.

extension AdminRoutes {
    static let ofReleases: [AdminRoute] = [
        AdminRoute(
            method: .get, path: AdminRoute.prefix + "releases", id: "releases",
            summary: "Who released what, and when. The newest is last.",
            answer: "A release each; times are in microseconds since 1970.", lines: "releases", rule: .logIn,
            refusals: [400, 403, 421, 503]
        ) { routes, request, context in
            try request.parameters.check(single: [])
            return try Response(encoding: ["releases": try await Releaser(routes.sessions, for: context.client).list()])
        },
        step(
            "plan", "Says what the pipeline file in the body would change, and what that takes.",
            ReleaseOptions.ofText + ReleaseOptions.ofHistory + ["measure"],
            answer: "A line for each relation that changes."
        ) { releaser, call in
            try Response(
                encoding: try await releaser.plan(
                    try await call.options.draftOfRequest(call.text, for: releaser), measuring: call.options.measure))
        },
        step(
            "stage", "Builds the changes of the file in the body beside what serves.",
            ReleaseOptions.ofText + ReleaseOptions.ofHistory + ["keep", "replace", "wait"]
        ) {
            releaser, call in
            let options: ReleaseOptions = call.options
            return try Response(
                encoding: try await releaser.stage(
                    try await options.draftOfRequest(call.text, for: releaser), replacing: options.replace,
                    waits: options.wait))
        },
        step(
            "apply", "Stages the file in the body, asks the gate, and switches.",
            ReleaseOptions.ofText + ReleaseOptions.ofHistory + ["keep", "replace", "force", "gate"]
        ) {
            releaser, call in
            let options: ReleaseOptions = call.options
            return try verdict(
                try await releaser.apply(
                    try await options.draftOfRequest(call.text, for: releaser), replacing: options.replace,
                    asksGate: options.gate))
        },
        step(
            "diff", "Compares the two versions at one epoch, and asks the gate.", ["release", "samples"],
            answer: "How each relation differs, and whether each rule holds."
        ) { try Response(encoding: try await $0.diff($1.number, samples: $1.options.samples)) },
        step("switch", "Asks the gate, and lets the new version serve.", ["release", "force", "accept", "accept_once"])
        {
            try verdict(try await $0.switchOver($1.number))
        },
        step("rollback", "Lets the old version serve again.", ["release", "force", "accept"]) {
            try Response(encoding: try await $0.rollBack($1.number))
        },
        step(
            "effects", "Says what a switch would do, or else a rollback.", ["release"],
            answer: "Each effect, with its id and its verdict."
        ) {
            try Response(encoding: ["effects": try await $0.effects($1.number)])
        },
        step("discard", "Drops the staged version.", ["release"]) {
            try Response(encoding: try await $0.discard($1.number))
        },
        step("finish", "Drops the version that was kept for a rollback.", ["release"]) {
            try Response(encoding: try await $0.finish($1.number))
        },
    ]

    private struct Call: Sendable {
        var text: String = ""
        var number: Int?
        var options: ReleaseOptions = ReleaseOptions()
    }

    private static let parameters: [String: (type: String, help: String)] = [
        "file": ("string", "The name of the pipeline file. Without it, no relation is dropped."),
        "release": ("integer", "Its number. By default, it is the newest one that can take this step."),
        "keep": ("string", "How long the other version runs on after a switch or a rollback; 1 hour by default."),
        "replace": ("boolean", "Discard your staged releases, and those of the same relations."),
        "force": ("boolean", "Switch even if a GATE rule is broken. It accepts no effect."),
        "consent": ("boolean", "Has no effect. Every harmful effect blocks until it is accepted."),
        "accept": ("string", "The ids of the effects that you agree to, with commas between them."),
        "accept_once": (
            "string",
            "The same for ids from a project's settings. One that the file's last release has had accepts nothing."
        ),
        "all_grants": ("boolean", "Take all grants and policies from the file's relations that it does not have."),
        "schema": ("string", "Release a copy in this schema, which reads the tables that serve."),
        "gate": ("boolean", "With false, the rules do not count, and it switches even if the client goes away."),
        "wait": ("boolean", "With false, answer while it is still being built."),
        "measure": ("boolean", "With false, read no records and estimate nothing."),
        "message": ("string", "Why the release is made. The history keeps it."),
        "commit": ("string", "The git commit of the file, with -dirty behind it if the file has uncommitted edits."),
        "change": ("integer", "Release the definitions of this change in the history again. The body must be empty."),
        "side": ("string", "With change: before, or after. By default, they are the definitions after the change."),
        "relation": ("string", "With change: only the definition of the relation with this name."),
        "samples": ("integer", "The most rows that are shown of each relation; 10 by default."),
    ]

    private static func step(
        _ name: String, _ summary: String, _ known: [String], answer: String = "result is the release's state.",
        _ run: @escaping @Sendable (Releaser, Call) async throws -> Response
    ) -> AdminRoute {
        let takesText: Bool = known.contains("file")
        return AdminRoute(
            method: .post, path: AdminRoute.prefix + "releases/" + name, id: name + "Release", summary: summary,
            parameters: known.map {
                AdminRoute.Parameter(name: $0, help: parameters[$0]?.help, schema: ["type": JSON(parameters[$0]?.type)])
            }, answer: answer, takesText: takesText, rule: .logIn,
            refusals: [400, 403, 404, 408, 409, 413, 421, 422, 503, 507]
        ) { routes, request, context in
            try request.parameters.check(single: Set(known))
            var call: Call = Call(number: try request.parameters.count("release").map { Int($0) })
            for (name, value) in request.parameters.all where name != "release" {
                if let problem: String = call.options.set(name, to: value) { throw Failure(.badRequest(name), problem) }
            }
            if takesText {
                let body: [UInt8] = try await BodyReader().read(request, context, max: SQLSession.textBytesMax)
                guard let text: String = String(validating: body, as: UTF8.self) else {
                    throw Failure(.badRequest(SQLState.characterNotInRepertoire.text), "the body is not valid UTF-8")
                }
                call.text = text
            }
            func digest(_ header: String) -> String? {
                HTTPField.Name(header).flatMap { request.headers[$0] }
                    .map { String(decoding: $0.utf8.prefix(64), as: UTF8.self) }
            }
            call.options.folder = digest(ReleaseClient.folderHeader)
            if let commit: String = HTTPField.Name(ReleaseClient.commitHeader).flatMap({ request.headers[$0] }),
                let problem: String = call.options.set("commit", to: commit)
            {
                throw Failure(.badRequest("commit"), problem)
            }

            var releaser = Releaser(routes.sessions, for: context.client).agreeing(to: call.options)
            releaser.project = HTTPField.Name(ReleaseClient.projectHeader).flatMap {
                request.headers[$0]?.removingPercentEncoding
            }
            return try await context.whileConnected { [releaser, call] in try await run(releaser, call) }
        }
    }

    /// Makes the answer for an outcome. A blocked release gets the status 409, and its body has the difference between
    /// the versions.
    private static func verdict(_ outcome: ReleaseOutcome) throws -> Response {
        var response: Response = try Response(encoding: outcome)
        if outcome.isBlocked { response.status = .conflict }
        return response
    }
}
