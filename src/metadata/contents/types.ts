/** Types of the records about contents. A content is one immutable version of a file. Sizes are in bytes. */

/** The binary form of a file's CID, with `CID_BYTES` bytes. */
export type FileId = Uint8Array

/** The number of an extent. Numbers are never reused. */
export type ExtentNumber = number
