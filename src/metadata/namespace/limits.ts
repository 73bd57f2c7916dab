/** Limits for the names and commands of the namespace. */

/** Linux's NAME_MAX, so that a mount can show every name. */
export const NAME_BYTES_MAX = 255
/** The most names that fit into Linux's PATH_MAX, with one character each. */
export const NAMES_MAX = 2048
/** The most levels of folders. Commands walk from their entries to the root, so this limits the work for one entry. */
export const DEPTH_MAX = NAMES_MAX
/** Linux's PATH_MAX. */
export const TARGET_BYTES_MAX = 4096
export const POLICY_BYTES_MAX = 64
/** Enough for the metadata and tags that S3 allows: 2 KiB, and 10 tags of 384 characters. */
export const DETAILS_BYTES_MAX = 16 * 1024

/** A command begins no further item after so many lookups of folders and entries. */
export const COMMAND_LOOKUPS_MAX = 1_500_000
/** Walks build paths, so a name counts as one more lookup for so many characters. */
export const NAME_CHARS_PER_LOOKUP = 32
/** The most items of one command. Limits the time to apply it and the size of its log entry. */
export const PUT_ITEMS_MAX = 1024
/** The limit for all items of one command: a quarter of the limit for a log entry. */
export const PUT_BYTES_MAX = 256 * 1024
/** The most entries that one command copies. */
export const COPY_ITEMS_MAX = 512
/** Folders with a quota. */
export const QUOTAS_MAX = 10_000
/** Each entry takes room on every member, also an empty one. So a quota allows one entry for so many of its bytes. */
export const QUOTA_BYTES_PER_ENTRY = 4096
export const QUOTA_ENTRIES_MIN = 1000
/** The most folders with a policy of their own: all of them are in one record. */
export const FOLDER_POLICIES_MAX = 4096
export const PRUNE_NAMES_MAX = 512
/** The most past versions that one command restores or drops. */
export const PAST_VERSIONS_MAX = 1024
/** Default time for which past versions are kept. */
export const UNDO_WINDOW_MS = 7 * 24 * 3600 * 1000
export const UNDO_WINDOW_MS_MAX = 100 * 365 * 24 * 3600 * 1000
/** Longer than any peer id. */
export const AUTHOR_BYTES_MAX = 128
/** The most entries that one `expire` removes. */
export const EXPIRED_MAX = 512
/** Stands for a peer id in past versions that have expired. So `undo` on a node doesn't bring them back. */
export const EXPIRY_AUTHOR = 'expiry'
/** Stands for a peer id when `undo` moves an entry back, so that the next `undo` doesn't move it again. */
export const UNDO_AUTHOR = 'undo'
export const CLOSE_TRANSACTIONS_MAX = 1024
/** The longest lease of a transaction. A node that is away for longer has lost its transactions. */
export const TRANSACTION_TTL_MS_MAX = 7 * 24 * 3600 * 1000
/** The limit for all `user.*` attributes of an entry together, as ext4 has it. They are read with each entry. */
export const USER_ATTRIBUTES_BYTES_MAX = 4096
/** Of one entry, more than ext4 has room for. Each takes some bytes besides its name and value, and the entry must fit into a sealed row. */
export const USER_ATTRIBUTES_MAX = 256
/** Linux's XATTR_NAME_MAX. */
export const ATTRIBUTE_NAME_BYTES_MAX = 255

/** The most folders with an undo window of their own. One record lists them, and each removal reads it. */
export const FOLDER_WINDOWS_MAX = 1000
/** The delete markers that can follow the removal of one object. They are read with its past version. */
export const LATER_MARKERS_MAX = 1000
