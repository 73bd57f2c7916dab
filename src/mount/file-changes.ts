/** Operations on byte ranges: `fallocate` and `copy_file_range`. */
import { ErrnoError } from './errors.js'
import { isRemoved } from './inodes.js'
import type { MountedFiles } from './mounted-files.js'
import type { FileReference } from './open-handles.js'
import type { Operation } from './protocol/request.js'

const KEEP_SIZE = 1
const PUNCH_HOLE = 2
const ZERO_RANGE = 0x10

/** Performs range operations on the node, so that no file data passes through the mount. */
export class FileChanges {
  readonly #files: MountedFiles

  constructor(files: MountedFiles) {
    this.#files = files
  }

  /**
   * Implements `fallocate`: punches a hole, zeroes a range or extends the file. Other modes fail
   * with EOPNOTSUPP.
   */
  async allocate(
    open: FileReference & Extract<Operation, { operation: 'fallocate' }>,
  ): Promise<void> {
    const { offset, length, mode } = open
    const keepSize = (mode & KEEP_SIZE) !== 0
    const kind = mode & ~KEEP_SIZE
    if (kind === PUNCH_HOLE || kind === ZERO_RANGE) {
      await this.#files.change(open, { kind: 'zero', offset, length, keepSize })
    } else if (kind !== 0) throw new ErrnoError('EOPNOTSUPP')
    // Space can't be reserved, because modifying a chunk always creates a new one.
    else if (!keepSize) {
      const sizeBytes = offset + length
      await this.#files.change(open, { kind: 'resize', sizeBytes, growOnly: true })
    }
  }

  /**
   * Implements `copy_file_range` by sharing chunks between the two files, so no data is moved.
   * Returns the number of bytes copied.
   */
  async copyRange(
    open: FileReference & Extract<Operation, { operation: 'copyFileRange' }>,
  ): Promise<number> {
    const { offset: fromOffset, toNode, toHandle, toOffset, length: wanted } = open
    const source = this.#files.inodeOf(open)
    // The source was removed or replaced, or is in the history, so its path leads to another file.
    // EXDEV makes the kernel fall back to reading and writing the bytes.
    if (isRemoved(source) || source.height > 0) throw new ErrnoError('EXDEV')
    // The byte count in the reply is a 32-bit field.
    const length = Math.min(wanted, source.facts.sizeBytes - fromOffset, 0x4000_0000)
    if (length <= 0) return 0
    await this.#files.editBriefly(source, async (edited) => {
      // Only committed content could be copied again after a restart of the node.
      if (edited.isChanged && edited.writing.size === 0) await edited.sync()
      if (!edited.isCommitted) throw new ErrnoError('EXDEV')
      const { path, cid } = edited.remote.base
      const range = { fromOffset, offset: toOffset, length }
      await this.#files.change(
        { node: toNode, handle: toHandle },
        { kind: 'copy', source: { path, cid }, ...range },
        (edit, options, handle) =>
          edit.copyRange({ fromHandle: edited.handle, handle, ...range }, options),
      )
    })
    return length
  }
}
