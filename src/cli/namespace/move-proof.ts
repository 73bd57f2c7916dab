/** Decides whether the drive holds files safely enough for `put --move` to delete their originals. */
import { batches, DAY_MS, DpsError, toDpsError } from '../../base/index.js'
import { READ_BACK_FILES_MAX } from '../../contract/index.js'
import type { CommandContext } from '../api/context.js'
import type { LastingNode } from '../api/lasting-node.js'
import { runTask } from '../vault/tasks.js'

/** A file of the drive. */
export interface StoredFile {
  path: string
  cid: string
}

const WAYS_OUT =
  'add a backup on another disk (`dps-node vault add NAME FOLDER`), or a second machine (`dps-node cluster invite`). To accept a single copy, add --force'

export class MoveProof {
  readonly #context: CommandContext
  readonly #node: LastingNode
  readonly #allowsOneDisk: boolean

  constructor(context: CommandContext, node: LastingNode, allowsOneDisk: boolean) {
    this.#context = context
    this.#node = node
    this.#allowsOneDisk = allowsOneDisk
  }

  /** @throws FAILED_PRECONDITION if the drive has neither a second node nor a vault, so that waiting would be useless */
  async checkPossible(path: string): Promise<void> {
    const call = { signal: this.#context.signal }
    // Also fails early for a caller who isn't an admin, and for a node that is too old.
    await this.#node.call(({ durability }) => durability.readBackCopies({}, call))
    if (this.#allowsOneDisk) return
    const { nodes } = await this.#node.call(({ durability }) => durability.listNodes({}, call))
    if (nodes.length > 1 || (await this.#vaults()).some(({ covers }) => covers(path))) return
    throw new DpsError(
      'FAILED_PRECONDITION',
      'the drive would have the only copy of these files, on one disk',
      { hint: `nothing was changed; ${WAYS_OUT}` },
    )
  }

  /** Returns the files that two disks, or a disk and a vault, hold now. With `--force`, one disk is enough. */
  async proven<F extends StoredFile>(files: readonly F[]): Promise<Set<F>> {
    const proven = new Set(await this.#readBack(files, this.#allowsOneDisk))
    if (this.#allowsOneDisk || proven.size === files.length) return proven
    for (const { name, covers } of await this.#vaults()) {
      const covered = files.filter((file) => !proven.has(file) && covers(file.path))
      if (covered.length === 0 || !(await this.#backUp(name))) continue
      for (const file of await this.#readBack(covered, true)) proven.add(file)
    }
    return proven
  }

  /** Returns the note that is printed when the move has to wait. */
  pauseText(example: StoredFile): string {
    return `paused: ${example.path} is not yet on two disks, or on a disk and in a backup. The move continues by itself. Switch on the other machines, and see \`dps-node status\`. If there are none, ${WAYS_OUT}`
  }

  async #readBack<F extends StoredFile>(files: readonly F[], allowsOneDisk: boolean): Promise<F[]> {
    const call = { signal: this.#context.signal, timeoutMs: DAY_MS }
    const found: F[] = []
    for await (const some of batches(files, READ_BACK_FILES_MAX)) {
      const request = { cids: some.map(({ cid }) => cid), allowsOneDisk }
      const { cids } = await this.#node.call(({ durability }) =>
        durability.readBackCopies(request, call),
      )
      found.push(...some.filter(({ cid }) => cids.includes(cid)))
    }
    return found
  }

  /** Returns the vaults that could hold a second copy. */
  async #vaults(): Promise<{ name: string; covers(path: string): boolean }[]> {
    const call = { signal: this.#context.signal }
    const { vaults } = await this.#node.call(({ vaults }) => vaults.listVaults({}, call))
    const contains = (path: string) => (folder: string) =>
      folder === '/' || `${path}/`.startsWith(`${folder}/`)
    return vaults
      .filter(({ isReadOnly, isOnOwnDisk }) => !isReadOnly && !isOnOwnDisk)
      .map(({ summary, paths, excludedPaths }) => ({
        name: summary!.name,
        covers: (path) => paths.some(contains(path)) && !excludedPaths.some(contains(path)),
      }))
  }

  /** Backs up all changes until now. Returns true if the vault has all files, and is still on a disk of its own. */
  async #backUp(name: string): Promise<boolean> {
    const context = this.#context
    try {
      const { isComplete, problemCount } = await runTask(context, name, 'backup')
      const isSeparate = (await this.#vaults()).some((vault) => vault.name === name)
      return isComplete && problemCount === 0 && isSeparate
    } catch (error) {
      context.signal.throwIfAborted()
      context.noteAsIs(`warning: the backup to ${name} has failed: ${toDpsError(error).message}`)
      return false
    }
  }
}
