/** Limits for extents, and for the commands that change them. */

/** A write begins another extent after this many bytes. */
export const EXTENT_BYTES = 64 * 1024 * 1024
/** The most small files in one extent. */
export const EXTENT_CONTENTS_MAX = 1024
/** A command that takes many steps ends early after it has changed this many extents. */
export const COMMAND_EXTENTS_MAX = 4096
/** The most segments of one file: more than the 10,000 parts of S3, and their list fits into one command. */
export const SEGMENTS_MAX = 11_000
/** The segments in one record. It must fit into a row of a sealed state. */
export const PAGE_SEGMENTS = 128
/** Enough for any erasure code that is planned. */
export const HOLDERS_MAX = 32
/** A holder that lacks more contents of an extent can't be confirmed. */
export const MISSING_MAX = 64
/** The most extents that one node fills with small files at the same time, each with other holders or policies. */
export const OPEN_EXTENTS_MAX = 8
/** The most extents that one `confirm` or `place` changes. */
export const CHANGED_EXTENTS_MAX = 1024
/** The most contents that one `claimContents` names. */
export const CLAIMED_CONTENTS_MAX = 1024

/** The most copies that a policy can ask for. */
export const COPIES_MAX = 9
/** The number of copies that a content has by default. */
export const DEFAULT_COPIES = 3
