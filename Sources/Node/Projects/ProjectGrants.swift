internal import Commands
internal import Dataflow
internal import SQL
internal import Session

/// A project's statements about rights. They run once its relations serve, and may run any number of times.
struct ProjectGrants: Sendable {
    private typealias Problem = PipelineText.Problem
    /// Runs statements, and returns whether they gave rows. A refusal is a `Problem`.
    private typealias Runner = (String) async throws -> Bool

    private var steps: [(step: AccessStep, statement: PipelineText.Statement)] = []

    var statements: [PipelineText.Statement] { steps.map(\.statement) }

    /// Tells them from others. nil if they take no right away, so that a release is safe without them.
    var digest: String? {
        guard steps.contains(where: { $0.step != .role && $0.statement.parsed.words(1) != ["grant"] }) else {
            return nil
        }
        return String(Ingest.hash(Array(statements.map(\.parsed.text).joined(separator: ";").utf8)), radix: 16)
    }

    /// Returns false if the statement is not about rights.
    mutating func add(_ statement: PipelineText.Statement) throws(CommandFailure) -> Bool {
        guard
            let step: AccessStep = try statement.file.reading({ () throws(SQLError) in try AccessStep(statement.parsed)
            })
        else { return false }
        steps.insert((step, statement), at: steps.firstIndex { $0.step > step } ?? steps.count)
        return true
    }

    /// Checks the names of relations and columns.
    func check(against catalog: Catalog) throws(CommandFailure) {
        for statement in statements {
            _ = try statement.file.reading { () throws(SQLError) in
                try SQLCompiler.bind(statement.parsed, catalog: catalog)
            }
        }
    }

    func run(on node: NodeClient) async throws {
        try await run { text in
            let answer: NodeClient.Answer = try await node.request("POST", "/sql", body: text)
            guard answer.status == 200 else { throw Problem(answer: answer.body) }
            return !answer.body.isEmpty
        }
    }

    func run(in sessions: Sessions) async throws {
        try await run { text in
            do throws(SessionError) { return try await !sessions.open().rows(of: text).isEmpty } catch {
                throw Problem(error)
            }
        }
    }

    private func run(_ runner: Runner) async throws {
        for (step, statement) in steps where step != .grant {
            do { try await Self.run(step, statement.parsed.text, runner) } catch let problem as Problem {
                throw Self.failure(problem, statement)
            }
        }
        // One transaction, so that nobody loses a right between a REVOKE and a GRANT.
        let grants: [PipelineText.Statement] = steps.filter { $0.step == .grant }.map(\.statement)
        guard let first: PipelineText.Statement = grants.first else { return }
        do {
            _ = try await runner("BEGIN; " + grants.map { $0.parsed.text + "; " }.joined() + "COMMIT")
        } catch let problem as Problem {
            let meant: PipelineText.Statement? = grants.first {
                $0.parsed.words(.max).contains(where: problem.names.contains)
            }
            throw Self.failure(problem, meant ?? first)
        }
    }

    private static func run(_ step: AccessStep, _ text: String, _ runner: Runner) async throws {
        do { _ = try await runner(text) } catch var problem as Problem {
            let exists: Bool = problem.code == SQLState.duplicateObject.text
            // Only administrators create roles. If none has done so, a grant to the role fails.
            if step == .role, exists || problem.code == SQLState.insufficientPrivilege.text { return }
            guard exists, case .policy(let fits, let change) = step else { throw problem }
            problem.hint =
                "Only its roles and conditions can change. Give it a new name, and DROP POLICY IF EXISTS the old one."
            guard try await runner(fits) else { throw problem }
            _ = try await runner(change)
        }
    }

    private static func failure(_ problem: Problem, _ statement: PipelineText.Statement) -> CommandFailure {
        CommandFailure(statement.describe(problem) + "\n  the relations are released, but the grants have not run")
    }
}
