package import Dataflow

/// Keeps a table's defaults, generated columns and checks from changing their meaning with the session's settings.
///
/// `DEFAULT '01/02/2024 10:00'` means different moments under different time zones and date styles. A table stores one
/// such pair of settings (a ``TextStyle``) for its whole CREATE statement. But `ALTER TABLE` and `LIKE` combine
/// expressions that were written under different settings. This type compiles each expression under several settings
/// and compares the results. So it can tell whether the settings matter, and find settings that keep the meaning of all
/// expressions, if necessary after rewriting their constants in an unambiguous form. It also recovers the settings of
/// old tables that stored none.
struct TableExpressions {
    /// Where an expression stands.
    enum Owner: Hashable {
        /// The default or the generation expression of the column with this index.
        case column(Int)
        /// The name is empty if the statement gives none.
        case check(name: String)
    }

    private let expressions: [(owner: Owner, syntax: ExpressionSyntax)]
    /// The table's columns. Only their names and types are set.
    let columns: [ColumnSchema]
    private let scope: Scope

    init(_ table: CreateTableSyntax, _ catalog: Catalog) {
        let types = QueryBinder(catalog: catalog, mode: .maintained)
        columns = table.columns.map { column in
            // `serial` is no type, and a wrong name is reported when the table is compiled.
            let resolved = Result { () throws(Failure) in try TypeNames.resolve(column.type, enums: types.enumType) }
            guard case .success(let type) = resolved else { return ColumnSchema(name: column.name, type: .integer) }
            return ColumnSchema(name: column.name, type: type.type, modifier: type.modifier, isNullable: true)
        }
        scope = Scope(
            columns: columns.map {
                Scope.Column(
                    table: table.name.name, name: $0.name, type: $0.type, isNullable: true, label: TypeLabel($0))
            })
        let ofColumns: [(owner: Owner, syntax: ExpressionSyntax)] = table.columns.enumerated().compactMap {
            index, column in
            (column.generated ?? column.defaultValue).map { (.column(index), $0) }
        }
        let checks: [(owner: Owner, syntax: ExpressionSyntax)] = table.constraints.compactMap { constraint in
            constraint.check.map { (.check(name: constraint.constraint.name), $0) }
        }
        expressions = ofColumns + checks
    }

    /// Whether the defaults and generated columns mean the same under both settings.
    func meanTheSame(under style: TextStyle, _ other: TextStyle) -> Bool {
        style == other || keepMeaning(under: style) { if case .column = $0 { other } else { nil } }
    }

    /// Whether each expression means the same under `style` as under the settings that it was written with. `ownStyle`
    /// gives these settings, or nil for an expression that need not be checked.
    func keepMeaning(under style: TextStyle, ownStyle: (Owner) -> TextStyle?) -> Bool {
        expressions.allSatisfy { owner, syntax in
            guard let own: TextStyle = ownStyle(owner), own != style else { return true }
            return value(of: syntax, owner, under: own) == value(of: syntax, owner, under: style)
        }
    }

    /// A statement, and settings under which each of its expressions means what it does under its own. nil if there are none.
    ///
    /// - Parameters:
    ///   - written: the statement that these expressions are of. Its text is kept if any settings allow that.
    ///   - styles: all that `ownStyle` gives, the preferred one first.
    func reconciling(
        _ written: DefinitionSyntax, _ styles: [TextStyle], _ catalog: Catalog, ownStyle: (Owner) -> TextStyle?
    ) throws(Failure) -> (text: String, style: TextStyle)? {
        let mixed: [TextStyle] = styles.flatMap { first in
            styles.map { TextStyle(zone: first.zone, readsDayFirst: $0.readsDayFirst) }
        }
        let edits: [TextEdit]
        do throws(Failure) { edits = try editsWritingOutConstants(in: written.source, ownStyle: ownStyle) } catch {
            throw error.withoutLocation
        }
        for attempt in [written.text, written.source.applying(edits)] {
            let all: TableExpressions = DefinitionSyntax(attempt)?.table.map { TableExpressions($0, catalog) } ?? self
            if let style = (styles + mixed).first(where: { all.keepMeaning(under: $0, ownStyle: ownStyle) }) {
                return (attempt, style)
            }
        }
        return nil
    }

    /// The edits that write out the constants of each expression, as its own settings read them.
    ///
    /// - Throws: if a constant is not valid under these settings.
    func editsWritingOutConstants(in source: SourceText, ownStyle: (Owner) -> TextStyle?) throws(Failure) -> [TextEdit]
    {
        var edits: [TextEdit] = []
        for (owner, syntax) in expressions {
            guard let style: TextStyle = ownStyle(owner) else { continue }
            var failure: Failure?
            edits += ConstantRecorder.edits(in: source, under: style) {
                do throws(Failure) { _ = try bind(syntax, owner) } catch { failure = error }
            }
            if let failure, failure.code.isDataException { throw failure }
        }
        return edits
    }

    /// Returns the bound expression, or nil if it cannot be bound on its own, as `nextval(…)` cannot.
    private func value(of syntax: ExpressionSyntax, _ owner: Owner, under style: TextStyle) -> Expression? {
        do throws(Failure) { return try style.apply { () throws(Failure) in try bind(syntax, owner) } } catch {
            return nil
        }
    }

    private func bind(_ syntax: ExpressionSyntax, _ owner: Owner) throws(Failure) -> Expression {
        let binder = ExpressionBinder(scope: scope, clause: "a table's definition")
        guard case .column(let index) = owner else { return try binder.condition(syntax, "CHECK") }
        binder.assignedType = columns[index].modifier
        let bound: Bound = try binder.bind(syntax, for: columns[index].type)
        return ConstantFolding.foldAll(try ExpressionBinder.assigned(bound, to: columns[index], at: syntax.location))
    }

    /// Returns settings under which the expressions compile to the defaults and generated columns in `stored`, or nil
    /// if there are none.
    fileprivate func style(giving stored: [ColumnSchema], recorded: TextStyle) -> TextStyle? {
        var wanted: [(owner: Owner, syntax: ExpressionSyntax, value: Expression)] = []
        for case (.column(let index), let syntax) in expressions where index < stored.count {
            let owner: Owner = .column(index)
            guard let kept: Expression = stored[index].generated ?? stored[index].defaultValue,
                value(of: syntax, owner, under: recorded) != value(of: syntax, owner, under: recorded.opposite)
            else { continue }
            wanted.append((owner, syntax, ConstantFolding.foldAll(kept)))
        }
        func fits(_ style: TextStyle) -> Bool {
            wanted.allSatisfy { value(of: $0.syntax, $0.owner, under: style) == $0.value }
        }
        if fits(recorded) { return recorded }
        // A compiled call names its time zone. A compiled constant keeps only an offset, and any zone with that offset
        // will do.
        let all: [String] = TimeZones.allNames
        let names: [String] =
            ["UTC"] + wanted.flatMap(\.value.zoneNames) + all.filter { $0.hasPrefix("Etc/GMT") } + all
        for name in names {
            guard let zone: TimeZone = TimeZones.setting(name) else { continue }
            for readsDayFirst in [recorded.readsDayFirst, !recorded.readsDayFirst] {
                let style = TextStyle(zone: zone.isUTC ? nil : zone, readsDayFirst: readsDayFirst)
                if fits(style) { return style }
            }
        }
        return nil
    }
}

extension Expression {
    /// The zones in which its calls compute.
    fileprivate var zoneNames: [String] {
        let below: [String] = children.flatMap(\.zoneNames)
        guard case .call(let key, _, _) = self else { return below }
        let zoned = ZonedFunctions.split(String(key.trimmingPrefix(ZonedFunctions.dayFirstPrefix)))
        return below + (zoned.map { [$0.zone.name] } ?? [])
    }
}

extension Relation {
    /// The time zone and date style under which the relation's CREATE statement must be read again.
    ///
    /// Dataprism before version 0.7.0 did not store these settings for a table, but did store its compiled defaults and
    /// generated columns. The settings of such a table are those that give the same expressions again.
    package func definitionStyle(in catalog: Catalog) -> TextStyle {
        guard case .table = kind, zone == nil, columns.contains(where: { $0.generated ?? $0.defaultValue != nil }),
            let table: CreateTableSyntax = DefinitionSyntax(withPresentTypes(in: catalog).statement)?.table
        else { return style }
        do throws(Failure) {
            return try DeepStack.run { () throws(Failure) in
                TableExpressions(table, catalog).style(giving: columns, recorded: style) ?? style
            }
        } catch {
            return style
        }
    }
}
