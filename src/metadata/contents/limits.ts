/** Limits for extents, and for the commands that change them. */

/** Maximum size of an extent, in bytes. A write starts a new extent when it reaches this size. */
export const EXTENT_BYTES = 64 * 1024 * 1024
/** Maximum number of small files in one extent. */
export const EXTENT_CONTENTS_MAX = 1024
/** Number of extent changes after which a multi-step command stops early. */
export const COMMAND_EXTENTS_MAX = 4096
/**
 * Maximum number of segments in one file. It exceeds S3's limit of 10,000 parts, and the list still
 * fits in one command.
 */
export const SEGMENTS_MAX = 11_000
/**
 * Number of segments in one page of a file's segment list. A page must fit in one row of a sealed
 * state.
 */
export const PAGE_SEGMENTS = 128
/** Maximum number of holders of an extent, which is enough for every planned erasure code. */
export const HOLDERS_MAX = 32
/** Maximum number of files that a confirmed holder may be missing from one extent. */
export const MISSING_MAX = 64
/**
 * Maximum number of open extents per node. A node adds small files to its open extents, which
 * differ in their holders or policies.
 */
export const OPEN_EXTENTS_MAX = 8
/** Maximum number of extents that one `confirmExtents` or `placeExtents` command changes. */
export const CHANGED_EXTENTS_MAX = 1024
/** Maximum number of files in one `claimContents` command. */
export const CLAIMED_CONTENTS_MAX = 1024

/** Maximum number of copies that a policy can request. */
export const COPIES_MAX = 9
/** Default number of copies of a file. */
export const DEFAULT_COPIES = 3
