/// The rows of a table with a key, as another version of that table shows them.
package final class BorrowedRows {}
