/** Limits of requests that a client checks before it begins a long job. */

/** The most entries of one `PublishDirectory`. */
export const DIRECTORY_ENTRIES_MAX = 100_000
/** Largest size of its request. */
export const DIRECTORY_BYTES_MAX = 16 * 1024 * 1024

/** Files in one call of `ReadBackCopies`. */
export const READ_BACK_FILES_MAX = 256

/** Files that one backup reads back. Their CIDs must fit into the header of a call between members. */
export const VERIFIED_FILES_MAX = 1000
