// When a user changes the columns of a table with a primary key, the old and the new version of the table exist side by
// side for a while, and share one copy of the rows. The *lender* stores the rows, and the *borrower* reads them through
// `BorrowedRows`. This file stops a borrower's operator when it is not needed, and moves the rows to the borrower when
// the two swap roles.

extension Worker {
    /// Notes that a table has begun to borrow. Its operator goes on only if it has columns that the lender lacks.
    package func beginBorrowing(at id: OperatorID, as origins: ColumnOrigins) {
        nodes[id]?.stop.isSet = origins.constants.isEmpty
    }

    /// Moves the rows from the lender's operator to the borrower's, between two epochs. The lender's operator stops,
    /// and nothing may read it any more.
    ///
    /// - Parameters:
    ///   - epoch: the last epoch that has ended.
    ///   - hasOwnValues: whether some rows may have other values than constants in the columns that the lender lacks.
    /// - Returns: the rows that the lender shows from now on.
    package func moveRows(
        _ borrowed: BorrowedRows, from lenderID: OperatorID, to id: OperatorID, after epoch: Int64, hasOwnValues: Bool
    ) throws(GraphError) -> BorrowedRows {
        guard let node: Node = nodes[id], let lender: Node = nodes[lenderID], !lender.stop.isSet,
            case .upsert(let key, let newestBy) = node.spec.kind
        else { throw GraphError("operator \(lenderID.rawValue), whose rows were to move, has stopped") }
        let ownValues: [Delta] = hasOwnValues ? try borrowed.rowsWithOwnValues() : []
        // The borrower takes the lender's layout along with the rows.
        if !ownValues.isEmpty { borrowed.lender.willRenumber() }
        let origins: ColumnOrigins = borrowed.columns.origins
        let lastEpoch: Int64? = origins.unused(among: lender.spec.types.count).isEmpty ? nil : epoch
        let former: BorrowedRows
        if let hot = lender.operation as? UpsertOperator {
            let (next, back): (UpsertOperator, PreviousColumns) = hot.handOver(
                as: origins, key: key, newestBy: newestBy)
            borrowed.own.follow(next, after: borrowed.lender, origins)
            set(next, in: node)
            former = BorrowedRows(borrowed.lender, from: borrowed.own, back, lastEpoch: lastEpoch)
        } else if let cold = lender.operation as? ColdOperator, let shape = ColdShape(node.spec, inputs: node.inputs) {
            let next = ColdOperator(cold.stores[0].reshaped(origins, key: key), shape)
            borrowed.own.follow(next, after: borrowed.lender, origins)
            set(next, in: node)
            if lastEpoch == nil {
                borrowed.lender.follow(UpsertOperator(key: borrowed.lender.key, types: lender.spec.types))
                former = BorrowedRows(borrowed.lender, from: borrowed.own, as: origins.inverse(to: lender.spec.types))
            } else {
                // The lender's own files have the dropped columns, and nothing changes these files any more.
                let types: [DataType] = lender.spec.types
                let same = PreviousColumns(origins: ColumnOrigins(types.indices.map { $0 }, types: types), dropped: nil)
                former = BorrowedRows(borrowed.lender, from: borrowed.lender, same, lastEpoch: lastEpoch)
            }
        } else {
            throw GraphError("operator \(lenderID.rawValue) has no rows of a table")
        }
        set(PassOperator(), in: lender)
        lender.stop.isSet = true
        node.stop.isSet = false
        work(on: id) {
            for rows in ownValues { rows.forEachBatch { node.operation.process($0, port: 0) { _ in } } }
            if !ownValues.isEmpty { node.operation.flush { _ in } }
        }
        return former
    }

    private func set(_ operation: Operator, in node: Node) {
        operation.stop = node.stop
        operation.errors = node.operation.errors
        node.operation = operation
        node.spill = nil
    }
}
