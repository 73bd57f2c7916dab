/** The intake for small files. */
import type { Caller, PutItem } from '../metadata/index.js'
import type { RequestIds } from '../observability/index.js'
import type { NewChunk } from '../store/index.js'
import type { Committed } from './commits.js'
import type { SharedChange } from './shared-change.js'
import type { WantedCopies } from './wanted-copies.js'

/** An entry for the intake: a file of at most `SMALL_BYTES`, a folder or a symbolic link. */
export interface SmallPut extends RequestIds {
  item: PutItem
  /** All chunks and manifests of a file. Their buffers must not change until the put has settled. */
  blocks?: readonly NewChunk[] | undefined
  wanted: WantedCopies
  /** Whose permissions the commit checks. Undefined for the node itself and its owner. */
  caller: Caller | undefined
  /**
   * The change for `undo` that the entry belongs to. With `'any'`, it forms one change with those
   * entries of the same caller that happen to be committed with it, which saves commands.
   *
   * @default a change of its own
   */
  change?: SharedChange | 'any' | undefined
}

/** The result of a {@link SmallPut}. */
export interface SmallPutResult extends Committed {
  /** The number of the change, for `undo`. */
  change: number
  /** The number of bytes that were not already stored. */
  newBytes: number
}
