/** Limits on names and commands in the namespace. */

/**
 * Maximum length of a name, in bytes. It matches Linux's NAME_MAX, so that a mount can show every
 * name.
 */
export const NAME_BYTES_MAX = 255
/**
 * Maximum number of components in a path. This is how many one-character names fit into Linux's
 * PATH_MAX.
 */
export const NAMES_MAX = 2048
/**
 * Maximum folder nesting depth. Commands walk from an entry up to the root, so this bounds the work
 * per entry.
 */
export const DEPTH_MAX = NAMES_MAX
/** Maximum length of a symlink target, in bytes. It matches Linux's PATH_MAX. */
export const TARGET_BYTES_MAX = 4096
export const POLICY_BYTES_MAX = 64
/**
 * Maximum size of an object's S3 details, in bytes. This is enough for what S3 allows: 2 KiB of
 * metadata and 10 tags of 384 characters.
 */
export const DETAILS_BYTES_MAX = 16 * 1024

/**
 * Maximum number of folder and entry lookups per command. Once it is reached, the command does not
 * start another item.
 */
export const COMMAND_LOOKUPS_MAX = 1_500_000
/**
 * Every this many characters of a folder name count as one extra lookup towards a command's limit,
 * because walking up the tree builds path strings.
 */
export const NAME_CHARS_PER_LOOKUP = 32
/**
 * Maximum number of items in one `put` command. This bounds the time to apply it and the size of
 * its log entry.
 */
export const PUT_ITEMS_MAX = 1024
/**
 * Maximum encoded size of all items in one `put` command, in bytes. It is a quarter of the maximum
 * log entry size.
 */
export const PUT_BYTES_MAX = 256 * 1024
/** Maximum number of entries that one command can copy. */
export const COPY_ITEMS_MAX = 512
/** Maximum number of folders with a quota. */
export const QUOTAS_MAX = 10_000
/**
 * Number of quota bytes per allowed entry: a quota's entry limit is its byte limit divided by this
 * value. Entries are limited because even an empty file takes up metadata space on every member.
 */
export const QUOTA_BYTES_PER_ENTRY = 4096
export const QUOTA_ENTRIES_MIN = 1000
/**
 * Maximum number of folders with their own storage policy. All of them are stored in a single
 * record.
 */
export const FOLDER_POLICIES_MAX = 4096
export const PRUNE_NAMES_MAX = 512
/** Maximum number of past versions that one command can restore or drop. */
export const PAST_VERSIONS_MAX = 1024
/** Maximum number of past versions that a temporary file can have and still skip the trash. */
export const TEMPORARY_VERSIONS_MAX = 64
/** Default undo window: how long past versions are kept. */
export const UNDO_WINDOW_MS = 7 * 24 * 3600 * 1000
export const UNDO_WINDOW_MS_MAX = 100 * 365 * 24 * 3600 * 1000
/** Maximum length, in bytes, of the author recorded for a change. It is longer than any peer id. */
export const AUTHOR_BYTES_MAX = 128
/** Maximum number of entries that one `expire` command removes. */
export const EXPIRED_MAX = 512
/**
 * Author recorded instead of a peer id when an entry expires, so that running `undo` on a node
 * doesn't restore expired entries.
 */
export const EXPIRY_AUTHOR = 'expiry'
/**
 * Author recorded instead of a peer id when `undo` moves an entry back, so that the next `undo`
 * doesn't move it again.
 */
export const UNDO_AUTHOR = 'undo'
export const CLOSE_TRANSACTIONS_MAX = 1024
/** Maximum TTL of a write transaction. A node that is offline for longer loses its transactions. */
export const TRANSACTION_TTL_MS_MAX = 7 * 24 * 3600 * 1000
/**
 * Maximum total size of an entry's `user.*` attributes, in bytes, as in ext4. They are loaded
 * whenever the entry is read.
 */
export const USER_ATTRIBUTES_BYTES_MAX = 4096
/**
 * Maximum number of `user.*` attributes per entry, which is more than ext4 can store. A limit is
 * needed because each attribute has some encoding overhead, and the entry must fit into one row of
 * a sealed state.
 */
export const USER_ATTRIBUTES_MAX = 256
/** Maximum length of an attribute name, in bytes. It matches Linux's XATTR_NAME_MAX. */
export const ATTRIBUTE_NAME_BYTES_MAX = 255

/**
 * Maximum number of folders with their own undo window. They are stored in a single record, which
 * every removal reads.
 */
export const FOLDER_WINDOWS_MAX = 1000
/**
 * Maximum number of additional delete markers on one removed S3 object. They are all loaded along
 * with the object's past version.
 */
export const LATER_MARKERS_MAX = 1000
