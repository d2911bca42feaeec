internal import Dataflow

// Applies column privileges and row-level security policies to writes, by PostgreSQL's rules. Policies limit which rows
// an UPDATE or DELETE finds, and add tests that new rows must pass. A write that also reads its rows needs the right to
// see them.

extension WriteBinder {
    private func restriction(on id: RelationID, _ write: Restriction.Write) -> Restriction? {
        catalog.refusal == nil ? nil : catalog.writeRestriction?(id, write)
    }

    /// Whether policies allow only some rows in one of these ways.
    func isRestricted(_ target: WriteTarget, in writes: Restriction.Write...) -> Bool {
        writes.contains { restriction(on: target.relation.id, $0) != nil }
    }

    /// The test of rows against the policies of a write. A statement that `reads` its rows must also be able to see
    /// them.
    func test(_ write: Restriction.Write, of target: WriteTarget, reads: Bool) throws(Failure) -> WritePlan.Query? {
        let id: RelationID = target.relation.id
        let own: Restriction? = restriction(on: id, write)
        let seen: Restriction? = reads && catalog.refusal?(.read, id) != nil ? catalog.restriction?(id) : nil
        let parts: [Restriction] = [own, seen?.rows == own?.rows ? nil : seen].compactMap(\.self)
        guard parts.contains(where: { $0.rows != nil }) else { return nil }
        return try Restriction.test(parts, of: target.relation, catalog)
    }

    /// Refuses a client that may not read all columns. Policies may still hide rows.
    func checkReadsColumns(of relation: Relation, at location: Int) throws(Failure) {
        guard catalog.refusal?(.read, relation.id) != nil else { return }
        if let part: Restriction = catalog.restriction?(relation.id), part.columns == nil { return }
        try catalog.check(.read, relation.id, at: location)
    }

    /// The binder for the query that finds the rows of an UPDATE or DELETE, and whether the statement reads them.
    ///
    /// The query reads rows whole, because they are written whole. The client needs SELECT only for what its statement
    /// names.
    func finder(
        _ write: Restriction.Write, of target: WriteTarget, _ syntax: TargetSyntax, _ assignments: [AssignmentSyntax]
    ) throws(Failure) -> (binder: QueryBinder, reads: Bool) {
        let id: RelationID = target.relation.id
        func binder(_ parts: [Restriction]) -> QueryBinder {
            let binder = QueryBinder(catalog: catalog, mode: .adHoc)
            binder.changed = (id, syntax.name.location, parts)
            return binder
        }
        let own: [Restriction] = [restriction(on: id, write)].compactMap(\.self)
        guard let lack: String = catalog.refusal?(.read, id) else { return (binder(own), true) }
        let denied = Failure(.insufficientPrivilege, "permission denied: \(lack)", at: syntax.name.location)
        var values: [ExpressionSyntax] = []
        for assignment in assignments {
            let column: Int = try index(of: assignment.column, in: target, at: assignment.location)
            values.append(ExpressionSyntax(.assigned(assignment.value, target.schema.columns[column])))
        }
        let probe: QuerySyntax = try found(by: syntax, items: values.map { ($0, nil) })
        let granted: Restriction? = catalog.restriction?(id)
        let nothing = Restriction(user: "", columns: [], rows: nil)
        var seen: Restriction = granted ?? nothing
        var reads: Bool = !syntax.clauses.items.isEmpty
        do throws(Failure) {
            if !reads { _ = try binder([nothing]).bind(probe, isTop: true) }
        } catch {
            reads = true
            if granted == nil { throw error.code == .insufficientPrivilege ? denied : error }
            if seen.columns != nil { _ = try binder([seen]).bind(probe, isTop: true) }
        }
        if !target.schema.primaryKey.isEmpty {
            seen.columns = nil
        } else if granted == nil {
            throw denied
        }
        if !reads || seen.rows == own.first?.rows { seen.rows = nil }
        return (binder(own + [seen]), reads)
    }
}
