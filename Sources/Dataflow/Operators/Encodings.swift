/// Values that are equal in SQL can differ in their bytes, their *encoding*, as 1.0 and 1.00 do. The result of
/// `sum(DISTINCT x)` must not depend on which of them came first. So ``DistinctFilter`` uses this type to count the
/// rows of each encoding of one value, and always shows the least encoding that is present. The encodings are kept in
/// ascending order, with counts (*weights*) that are not zero.
struct Encodings<Value: DistinctValue> {
    private var all: [(encoding: Value, weight: Int64)] = []

    var isEmpty: Bool { all.isEmpty }

    var least: Value? { all.first { $0.weight > 0 }?.encoding }

    mutating func add(_ encoding: Value, weight: Int64) {
        let place: Int = all.firstIndex { Value.encodingOrder($0.encoding, encoding) >= 0 } ?? all.count
        if place == all.count || Value.encodingOrder(all[place].encoding, encoding) != 0 {
            all.insert((encoding, 0), at: place)
        }
        all[place].weight += weight
        if all[place].weight == 0 { all.remove(at: place) }
    }

    mutating func pass(_ bytes: inout StateBytes) {
        var count = UInt32(all.count)
        bytes.pass(&count)
        guard bytes.isReading else {
            for index in all.indices {
                bytes.pass(&all[index].encoding)
                bytes.pass(&all[index].weight)
            }
            return
        }
        all = []
        while all.count < count, let encoding: Value = bytes.read(Value.self),
            let weight: Int64 = bytes.read(Int64.self)
        {
            all.append((encoding, weight))
        }
    }
}
