/// An enum is kept as a view without a query, whose one column has the type. So it has a name, an owner, dependents and versions.
extension Relation {
    /// nil unless it is a type.
    package var enumType: EnumType? { isType == true ? columns[0].modifier?.enumType : nil }

    /// Whether it is a function or a type. Those have no rows, and everybody may use them.
    package var isDefinition: Bool { function != nil || isType == true }
}
