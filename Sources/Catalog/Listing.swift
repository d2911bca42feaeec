// An indexed collection for the catalog's relations and operators, so that a look-up needs no scan of a large catalog.

/// An item of a ``Listing``.
package protocol Listed: Sendable {
    associatedtype ID: Comparable & Sendable
    associatedtype Trait: Comparable & Sendable

    var id: ID { get }
    /// The properties by which the item can be looked up.
    var traits: [Trait] { get }
}

/// An ordered collection whose items can also be looked up by id or by trait. The catalog keeps its relations and
/// operators in listings. A copy shares everything that it does not change, so changing a copy of a large listing is
/// cheap.
package struct Listing<Item: Listed>: Sendable {
    private struct Position: Comparable, Sendable {
        var rank: Int64
        /// Items of one rank keep the order in which they came.
        var number: Int

        static func < (first: Position, second: Position) -> Bool {
            (first.rank, first.number) < (second.rank, second.number)
        }
    }

    private struct Marker: Comparable, Sendable {
        var trait: Item.Trait
        var place: Position

        static func < (first: Marker, second: Marker) -> Bool {
            first.trait == second.trait ? first.place < second.place : first.trait < second.trait
        }
    }

    private var items: SortedMap<Position, Item> = SortedMap()
    private var places: SortedMap<Item.ID, Position> = SortedMap()
    private var marks: SortedMap<Marker, Void> = SortedMap()
    private var nextNumber: Int = 0

    package var count: Int { items.count }
    package var isEmpty: Bool { items.isEmpty }
    package var keys: [Item.ID] { places.keys }
    /// All items in order. The first call after a change copies all of them.
    package var values: [Item] { items.values }

    subscript(id: Item.ID) -> Item? { places[id].flatMap { items[$0] } }

    /// Returns the items with these ids, in the order of the listing.
    func all(of ids: some Sequence<Item.ID>) -> [Item] {
        ids.compactMap { places[$0] }.sorted().compactMap { items[$0] }
    }

    /// Returns the items that have the trait, in the order of the listing.
    func all(with trait: Item.Trait) -> [Item] {
        var found: [Item] = []
        _ = first(with: trait) { item in
            found.append(item)
            return false
        }
        return found
    }

    func first(with trait: Item.Trait, where fits: (Item) -> Bool) -> Item? {
        var found: Item?
        marks.visitKeys(from: Marker(trait: trait, place: Position(rank: .min, number: .min))) { mark in
            guard mark.trait == trait, let item: Item = items[mark.place] else { return false }
            if fits(item) { found = item }
            return found == nil
        }
        return found
    }

    /// Adds the item after all items whose rank is not higher.
    mutating func add(_ item: Item, rank: Int64 = 0) {
        remove(item.id)
        let place = Position(rank: rank, number: nextNumber)
        nextNumber += 1
        places[item.id] = place
        set(item, at: place)
    }

    /// The item must keep its id.
    mutating func update(_ id: Item.ID, _ change: (inout Item) -> Void) {
        guard let place: Position = places[id], var item: Item = items[place] else { return }
        change(&item)
        set(item, at: place)
    }

    mutating func remove(_ id: Item.ID) {
        guard let place: Position = places[id] else { return }
        places[id] = nil
        set(nil, at: place)
    }

    private mutating func set(_ item: Item?, at place: Position) {
        for trait in items[place]?.traits ?? [] { marks[Marker(trait: trait, place: place)] = nil }
        for trait in item?.traits ?? [] { marks[Marker(trait: trait, place: place)] = () }
        items[place] = item
    }
}
