internal import Actors
internal import Coordination
internal import Dataflow
internal import Log
internal import SQL

// Plans a statement for one run. A prepared statement keeps its plan, and is planned again only when something that the
// plan depends on has changed, or when the plan does not fit the run's arguments.

extension SQLSession {
    /// Returns the bound statement for this run.
    ///
    /// - Parameter limited: the catalog as far as the client may use its present rows.
    func plan(_ given: ParsedStatement, _ limited: Catalog) async throws(SessionError) -> BoundStatement {
        let bound: BoundStatement
        do { bound = try await planOnce(given, hidingFormerRows(in: limited)) } catch {
            throw error.message.hasSuffix(Self.rightsAreNewer) ? Self.concurrent(Self.rightsAreNewer) : error
        }
        guard transaction != nil, rights?.policy.access.rowSecurity != nil else { return bound }
        return bound.withPolicies(at: WallClock.microseconds)
    }

    /// Reuses a prepared statement's cached plan with this run's values if it can, and otherwise compiles the
    /// statement.
    private func planOnce(_ given: ParsedStatement, _ catalog: Catalog) async throws(SessionError) -> BoundStatement {
        guard let (kept, values) = given.kept else { return try await compile(given, catalog) }
        // A plan with answers of recorded functions, or with rights on the past, is valid for this run only.
        guard catalog.answers.isEmpty, settings.asOf == nil || rights == nil else {
            var own: ParsedStatement = given
            own.parameters = Parameters(
                kept.parameters.map(catalog.withPresentLabels), values: values, areLiterals: true)
            return try await compile(own, catalog)
        }
        let generation: Int = generation(of: catalog)
        let entry: CachedPlan.Entry? = kept.entry.flatMap { $0.generation == generation ? $0 : nil }
        if let entry, entry.fits(values), let bound = entry.bound?.given(values) {
            return bound
        }
        var statement: ParsedStatement = given
        var made: BoundStatement?
        var general: BoundStatement?
        let types: [ColumnSchema] = kept.parameters.map(catalog.withPresentLabels)
        let found: Parameters = Parameters(types, values: values)
        if entry == nil || entry?.bound != nil {
            statement.parameters = found
            do { general = try await compile(statement, catalog) } catch {
                // With the values as literals, the statement may compile after all. If not, that error is the clearer
                // one.
                guard !values.isEmpty, error.code != .queryCanceled else { throw error }
            }
            made = general?.given(values)
        }
        if made == nil {
            statement.parameters = Parameters(types, values: values, areLiterals: true)
            general = nil
        }
        let bound: BoundStatement = if let made { made } else { try await compile(statement, catalog) }
        guard (kept.columns ?? []).describes(bound.columns ?? []) else { throw Self.changedResult }
        kept.entry = CachedPlan.Entry(general, generation: generation, fixed: found.fixed ?? [:])
        return bound
    }

    /// Returns a number that changes whenever the catalog, the rights or a setting that plans depend on changes. This
    /// is cheap, because catalogs that share their memory compare at once.
    func generation(of given: Catalog) -> Int {
        let catalog: Catalog = withTemporary(given)
        let isSame: Bool =
            prepared.basis.map {
                $0.policy === rights?.policy && $0.session == rights?.session && $0.style == settings.style
                    && $0.searchPath == settings.searchPath
                    && $0.catalog == catalog
            } ?? false
        if !isSame { prepared.generation += 1 }
        prepared.basis = (catalog, rights?.policy, rights?.session, settings.style, settings.searchPath)
        return prepared.generation
    }

    /// The error for a prepared statement whose columns have changed. PostgreSQL's client libraries prepare the
    /// statement again when they see this routine's name.
    static var changedResult: SessionError {
        var error: SessionError = SessionError(
            .statement, .featureNotSupported, "cached plan must not change result type")
        error.routine = "RevalidateCachedQuery"
        return error
    }
}
