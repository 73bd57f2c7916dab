/**
 * Types for content records. A content record describes one immutable version of a file. Sizes are
 * in bytes.
 */

/** The binary form of a file's CID, which is `CID_BYTES` long. */
export type FileId = Uint8Array

/** The number of an extent. Numbers are never reused. */
export type ExtentNumber = number
