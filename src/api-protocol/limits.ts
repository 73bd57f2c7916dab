/** Request limits that a client checks before it starts a long job. */

/** Maximum number of entries in one `PublishDirectory` request. */
export const DIRECTORY_ENTRIES_MAX = 100_000
/** Maximum size, in bytes, of a `PublishDirectory` request. */
export const DIRECTORY_BYTES_MAX = 16 * 1024 * 1024

/** Maximum number of files in one `ReadBackCopies` call. */
export const READ_BACK_FILES_MAX = 256

/**
 * Maximum number of files that one backup verifies by reading them back. Their CIDs must fit in the
 * header of a call between members.
 */
export const VERIFIED_FILES_MAX = 1000

/** Maximum age of a file that skips the trash when the client that created it removes it. */
export const TEMPORARY_FILE_MS = 10_000
