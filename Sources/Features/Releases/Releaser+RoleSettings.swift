internal import Coordination
internal import Dataflow
internal import SQL
internal import Session

// A user can store settings for a role with `ALTER ROLE … SET`, such as a search path or a time zone, and expects them
// to hold for the role's SQL. Deploying a SQL file (a "release") does not run its statements in an ordinary session. So
// this file attaches the role's stored settings to those statements before they are compiled.

extension Releaser {
    /// Lets the statements of a pipeline's text use the settings that are stored for the client's role.
    ///
    /// A release by a user with other settings must not move or rebuild the file's relations for that reason alone. So
    /// `public` comes before the role's search path, and only new relations get the role's time zone and date style.
    func applyRoleSettings(to draft: inout ReleaseDraft, _ catalog: Catalog) async throws(SessionError) {
        guard draft.terms != nil, let (schemas, style) = try await backend.readingOfRole() else { return }
        for (index, created) in draft.created.enumerated()
        where draft.statements[index].position != nil && draft.statements[index].searchPath == nil {
            draft.statements[index].searchPath = [Namespace.standard] + schemas.filter { $0 != Namespace.standard }
            if style != .standard, catalog[named: created.name] == nil { draft.statements[index].style = style }
        }
    }
}
