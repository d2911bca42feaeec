// Flattens a column of arrays into one column of all elements, so that a function for columns can process them at once.

extension Column {
    /// Returns the elements of all rows as one column, and the index at which each row ends. A NULL row has no
    /// elements.
    func flattened(_ validity: Validity?) -> (elements: Column, ends: [Int]) {
        guard let element = type.element else { preconditionFailure("\(type.name) is no array") }
        let builder = ColumnBuilder(type: element, capacity: count * 4)
        var ends: [Int] = []
        ends.reserveCapacity(count)
        for row in 0..<count {
            if !isNull(row), validity?.isValid(row) ?? true {
                withRaw(row) { raw in
                    let array = ArrayBytes(raw, element: element)
                    for index in 0..<array.count { builder.append(raw: array.raw(index)) }
                }
            }
            ends.append(builder.count)
        }
        return (builder.finish(), ends)
    }
}
