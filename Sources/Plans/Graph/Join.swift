// The settings of a join, as the SQL compiler stores them in a plan: the kind of join, its keys and its condition. A
// streaming join must remember the rows of both sides, because a partner may arrive later. So the plan also says which
// rows the operator may forget, and when.

extension OperatorKind {
    /// A join on equal keys; without keys every pair of rows matches. If there is a `condition`, it must be true as
    /// well.
    ///
    /// Output: for `semi` and `anti` the left columns; otherwise the left columns, then the right ones, with NULL where
    /// a row that is kept has no partner. A NULL key matches nothing, unless its place is in `nullSafe`: there NULL
    /// equals NULL.
    package struct Join: Hashable, Sendable, Codable {
        package enum Kind: String, Hashable, Sendable, Codable {
            case inner, left, full
            /// Left rows that have a partner.
            case semi
            /// Left rows that have none.
            case anti

            /// Whether the output has the columns of both sides.
            package var isWide: Bool { self != .semi && self != .anti }
            /// Whether the partners of a left row are counted, since having one decides what is shown.
            package var tracksLeft: Bool { self != .inner }
            package var tracksRight: Bool { self == .full }
        }

        package var kind: Kind
        package var leftKeys: [Int]
        package var rightKeys: [Int]
        /// Places in the lists of keys, ascending.
        package var nullSafe: [Int]
        /// Refers to the left columns, then the right ones.
        package var condition: Expression?
        /// When the stored rows of a side can be dropped, if ever.
        package var leftExpiry: Expiry?
        package var rightExpiry: Expiry?
        /// The side whose rows all come in the first epoch, if there is one. After that, rows of the other side need
        /// not be kept.
        package var constant: Side?

        /// For a join without keys: only rows that satisfy these inequalities are compared. `condition` includes them.
        /// Without it, the operator finds inequalities in `condition`, and uses them for large keys.
        package var range: Range?

        /// Whether this is a semi or an anti join that needs to know only how many right rows each key has.
        ///
        /// - Parameter right: the types of the right side's columns.
        package func onlyCountsRows(of right: [DataType]) -> Bool {
            !kind.isWide && condition == nil && constant == nil && range == nil && leftExpiry == nil
                && rightExpiry == nil && !right.isEmpty && Set(rightKeys).count == right.count
                && !right.contains(where: \.hasSeveralEncodings)
        }

        package enum Side: String, Hashable, Sendable, Codable {
            case left, right
        }

        /// Columns of the two sides; the two of a pair have the same type.
        package struct Range: Hashable, Sendable, Codable {
            /// The left value is at most the right one.
            package var upper: Pair?
            /// The left value is at least the right one.
            package var lower: Pair?

            package struct Pair: Hashable, Sendable, Codable {
                package var left: Int
                package var right: Int

                package init(left: Int, right: Int) {
                    self.left = left
                    self.right = right
                }
            }

            package init(upper: Pair?, lower: Pair?) {
                self.upper = upper
                self.lower = lower
            }

            /// Whether an index can follow the order of the type.
            package static func serves(_ type: DataType) -> Bool {
                switch type {
                case .json, .jsonb, .range, .array: false
                default: true
                }
            }
        }

        package init(
            kind: Kind = .inner, leftKeys: [Int], rightKeys: [Int], nullSafe: [Int] = [], condition: Expression? = nil,
            leftExpiry: Expiry? = nil, rightExpiry: Expiry? = nil, constant: Side? = nil, range: Range? = nil
        ) {
            self.kind = kind
            self.leftKeys = leftKeys
            self.rightKeys = rightKeys
            self.nullSafe = nullSafe
            self.condition = condition
            self.leftExpiry = leftExpiry
            self.rightExpiry = rightExpiry
            self.constant = constant
            self.range = range
        }

        /// Graphs deployed before joins of other kinds existed have only keys and expiries.
        package init(from decoder: any Decoder) throws {
            let values = try decoder.container(keyedBy: CodingKeys.self)
            self.init(
                kind: try values.decodeIfPresent(Kind.self, forKey: .kind) ?? .inner,
                leftKeys: try values.decode([Int].self, forKey: .leftKeys),
                rightKeys: try values.decode([Int].self, forKey: .rightKeys),
                nullSafe: try values.decodeIfPresent([Int].self, forKey: .nullSafe) ?? [],
                condition: try values.decodeIfPresent(Expression.self, forKey: .condition),
                leftExpiry: try values.decodeIfPresent(Expiry.self, forKey: .leftExpiry),
                rightExpiry: try values.decodeIfPresent(Expiry.self, forKey: .rightExpiry),
                constant: try values.decodeIfPresent(Side.self, forKey: .constant),
                range: try values.decodeIfPresent(Range.self, forKey: .range))
        }
    }
}
