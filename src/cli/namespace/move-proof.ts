/** Decides whether the drive holds files safely enough for `put --move` to delete their originals. */
import { batches, DAY_MS, DpsError, isInVaultScope, toDpsError } from '../../base/index.js'
import { READ_BACK_FILES_MAX } from '../../contract/index.js'
import type { CommandContext } from '../api/context.js'
import type { LastingNode } from '../api/lasting-node.js'
import { runTask } from '../vault/tasks.js'

/** A file of the drive. */
export interface StoredFile {
  path: string
  cid: string
}

/** The physical drives of a vault, as the node reports them. */
type VaultLocation = { machine: string; drives: string[] }

const WAYS_OUT =
  'add a second disk (`dps-node disk protect DIR`), a backup on another disk (`dps-node vault add NAME FOLDER`), or a second machine (`dps-node cluster invite`). To accept a single copy, add --force'

export class MoveProof {
  readonly #context: CommandContext
  readonly #node: LastingNode
  readonly #allowsOneDisk: boolean
  /** For each proof since {@link forgetNames}: a test for the paths whose names it has also saved. */
  #savedNames: ((path: string) => boolean)[] = []

  constructor(context: CommandContext, node: LastingNode, allowsOneDisk: boolean) {
    this.#context = context
    this.#node = node
    this.#allowsOneDisk = allowsOneDisk
  }

  /** @throws FAILED_PRECONDITION if no file at this path can get a second copy, and PERMISSION_DENIED unless the caller is an admin */
  async checkPossible(path: string): Promise<void> {
    const call = { signal: this.#context.signal }
    await this.#node.call(({ durability }) => durability.readBackCopies({}, call))
    if ((await this.possiblePaths())(path)) return
    throw new DpsError(
      'FAILED_PRECONDITION',
      `the drive would have the only copy of these files: it has one node, and no backup on another disk includes ${path}`,
      { hint: `nothing was changed; ${WAYS_OUT}` },
    )
  }

  /** Returns a test for the paths whose files are worth waiting for, because another node or a vault may get them. */
  async possiblePaths(): Promise<(path: string) => boolean> {
    if (this.#allowsOneDisk) return () => true
    const call = { signal: this.#context.signal }
    const { members } = await this.#node.call(({ cluster }) => cluster.clusterStatus({}, call))
    const vaults = await this.#vaults()
    return (path) => members.length > 1 || vaults.some(({ covers }) => covers(path))
  }

  /** Returns the files that two disks, or a disk and a vault, have just read back. With `--force`, one disk is enough. */
  async proven<F extends StoredFile>(files: readonly F[]): Promise<Set<F>> {
    const proven = new Set(await this.#readBack(files))
    if (proven.size > 0) this.#savedNames.push(() => true)
    if (this.#allowsOneDisk || proven.size === files.length) return proven
    for (const { name, covers } of await this.#vaults()) {
      const covered = files.filter((file) => !proven.has(file) && covers(file.path))
      const verified = covered.length > 0 ? await this.#backUp(name, covered) : undefined
      if (verified === undefined) continue
      // A folder may have been excluded before the backup began.
      const vault = (await this.#vaults()).find((each) => each.name === name)
      const cids = new Set(verified.cids)
      const saved = covered.filter(({ path, cid }) => cids.has(cid) && vault?.covers(path))
      const inVault = await this.#readBack(saved, verified.location)
      for (const file of inVault) proven.add(file)
      if (inVault.length > 0) this.#savedNames.push(vault!.covers)
    }
    return proven
  }

  /** Call it before new symlinks or folders are stored, which earlier proofs don't include. */
  forgetNames(): void {
    this.#savedNames = []
  }

  /**
   * Whether a symlink or a folder is on a second disk. They have no copies of their own, but the holders of a proven file
   * have all earlier names too, and so does its backup, unless that excludes them.
   */
  hasSavedName(path: string): boolean {
    return this.#allowsOneDisk || this.#savedNames.some((includes) => includes(path))
  }

  /** Returns the note that is printed when the move has to wait. */
  pauseText(example: StoredFile): string {
    return `paused: ${example.path} is not yet on two physical disks, or on a disk and in a backup. The move continues by itself. Check with \`dps-node status\` that the other machines are on, and that the folder's policy makes two copies. Nodes on one disk count once. Or ${WAYS_OUT}`
  }

  /** @param otherCopy where a vault has a verified copy of all these files */
  async #readBack<F extends StoredFile>(
    files: readonly F[],
    otherCopy?: VaultLocation,
  ): Promise<F[]> {
    const call = { signal: this.#context.signal, timeoutMs: DAY_MS }
    const found: F[] = []
    for await (const some of batches(files, READ_BACK_FILES_MAX)) {
      const request = {
        cids: some.map(({ cid }) => cid),
        allowsOneDisk: this.#allowsOneDisk,
        ...(otherCopy && { otherCopy }),
      }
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
    return vaults
      .filter(({ isReadOnly, isOnOwnDisk }) => !isReadOnly && !isOnOwnDisk)
      .map(({ summary, paths, excludedPaths }) => ({
        name: summary!.name,
        covers: (path) => isInVaultScope({ paths, excludedPaths }, path),
      }))
  }

  /** Backs up all changes until now, and reads these files back from the vault. Returns undefined if that has failed. */
  async #backUp(name: string, files: readonly StoredFile[]) {
    const context = this.#context
    try {
      const verify = files.map(({ cid }) => cid)
      const { verified } = await runTask(context, name, 'backup', { verify })
      if (verified?.location) return { cids: verified.cids, location: verified.location }
      context.note(`warning: the node that writes to ${name} must be updated for this move`)
    } catch (error) {
      context.signal.throwIfAborted()
      context.noteAsIs(`warning: the backup to ${name} has failed: ${toDpsError(error).message}`)
    }
    return undefined
  }
}
