/**
 * Decides whether files are stored safely enough in the drive for `put --move` to delete the
 * originals.
 */

import { READ_BACK_FILES_MAX } from '../../api-protocol/index.js'
import { batches, DAY_MS, DpsError, isInVaultScope, toDpsError } from '../../base/index.js'
import type { CommandContext } from '../api/context.js'
import type { RetryingNode } from '../api/retrying-node.js'
import { runTask } from '../vault/tasks.js'

/** A file in the drive, identified by its path and CID. */
export interface StoredFile {
  path: string
  cid: string
}

/** The machine and physical disks that store a vault, as reported by the node. */
type VaultLocation = { machine: string; drives: string[] }

const WAYS_OUT =
  'add a second disk (`dps-node disk protect DIR`), a backup on another disk (`dps-node vault add NAME FOLDER`), or a second machine (`dps-node cluster invite`). To accept a single copy, add --force'

/**
 * Verifies that moved files have two independent copies, by reading them back from two disks, or
 * from a disk and a vault.
 */
export class CopyVerifier {
  readonly #context: CommandContext
  readonly #node: RetryingNode
  readonly #allowsOneDisk: boolean
  /**
   * One predicate for each successful verification since the last {@link resetMetadataCoverage}. A
   * predicate returns true if that verification also proves that a path's metadata is on a second
   * disk.
   */
  #savedNames: ((path: string) => boolean)[] = []

  constructor(context: CommandContext, node: RetryingNode, allowsOneDisk: boolean) {
    this.#context = context
    this.#node = node
    this.#allowsOneDisk = allowsOneDisk
  }

  /**
   * Checks, before the move starts, that files at `path` can get a second copy.
   *
   * @throws FAILED_PRECONDITION if they can't
   * @throws PERMISSION_DENIED if the caller is not an admin
   */
  async checkPossible(path: string): Promise<void> {
    const call = { signal: this.#context.signal }
    await this.#node.call(({ durability }) => durability.readBackCopies({}, call))
    if ((await this.possiblePaths())(path)) return
    throw new DpsError(
      'FAILED_PRECONDITION',
      `the drive would have the only copy of these files: it runs on a single machine, and no backup on another disk includes ${path}`,
      { hint: `nothing was changed; ${WAYS_OUT}` },
    )
  }

  /**
   * Returns a predicate that checks whether the file at a path can still get a second copy, on
   * another node or in a vault. The move waits only for these files.
   */
  async possiblePaths(): Promise<(path: string) => boolean> {
    if (this.#allowsOneDisk) return () => true
    const call = { signal: this.#context.signal }
    const { members } = await this.#node.call(({ cluster }) => cluster.clusterStatus({}, call))
    const vaults = await this.#vaults()
    return (path) => members.length > 1 || vaults.some(({ covers }) => covers(path))
  }

  /**
   * Reads the files back, and returns the ones that are intact on two disks, or on a disk and in a
   * vault. Runs a backup first if necessary. With `--force`, one disk is enough.
   */
  async verify<F extends StoredFile>(files: readonly F[]): Promise<Set<F>> {
    const proven = new Set(await this.#readBack(files))
    if (proven.size > 0) this.#savedNames.push(() => true)
    if (this.#allowsOneDisk || proven.size === files.length) return proven
    for (const { name, covers } of await this.#vaults()) {
      const covered = files.filter((file) => !proven.has(file) && covers(file.path))
      const verified = covered.length > 0 ? await this.#backUp(name, covered) : undefined
      if (verified === undefined) continue
      // Reload the vault's scope, because a folder may have been excluded before the backup
      // started.
      const vault = (await this.#vaults()).find((each) => each.name === name)
      const cids = new Set(verified.cids)
      const saved = covered.filter(({ path, cid }) => cids.has(cid) && vault?.covers(path))
      const inVault = await this.#readBack(saved, verified.location)
      for (const file of inVault) proven.add(file)
      if (inVault.length > 0) this.#savedNames.push(vault!.covers)
    }
    return proven
  }

  /**
   * Discards the verifications that {@link isMetadataReplicated} relies on. Call this before
   * storing new symlinks or folders, because earlier verifications don't cover them.
   */
  resetMetadataCoverage(): void {
    this.#savedNames = []
  }

  /**
   * Checks whether a symlink or folder is recorded on a second disk.
   *
   * Symlinks and folders have no data that could be read back. However, the nodes that hold a
   * verified file also have all metadata written before it, and so does the file's backup unless it
   * excludes the path.
   */
  isMetadataReplicated(path: string): boolean {
    return this.#allowsOneDisk || this.#savedNames.some((includes) => includes(path))
  }

  /** Returns the message that is shown when the move has to wait for a second copy. */
  pauseText(example: StoredFile): string {
    return `paused: ${example.path} is not yet on two physical disks, or on a disk and in a backup. The move will continue automatically. Run \`dps-node status\` to check that the other machines are online, and make sure that the folder's policy keeps two copies. Nodes that share a disk count as one. Alternatively, ${WAYS_OUT}`
  }

  /**
   * Asks the node to read back the copies of these files, and returns the files that have enough
   * intact copies.
   *
   * @param otherCopy the location of a vault that has a verified copy of every file
   */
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

  /**
   * Backs up all changes so far to a vault, and reads these files back from it. Returns the
   * verified CIDs and the vault's location, or prints a warning and returns undefined on failure.
   */
  async #backUp(name: string, files: readonly StoredFile[]) {
    const context = this.#context
    try {
      const verify = files.map(({ cid }) => cid)
      const { verified } = await runTask(context, name, 'backup', { verify })
      if (verified?.location) return { cids: verified.cids, location: verified.location }
      context.note(`warning: the backup to ${name} did not verify this move`)
    } catch (error) {
      context.signal.throwIfAborted()
      context.noteAsIs(`warning: the backup to ${name} failed: ${toDpsError(error).message}`)
    }
    return undefined
  }
}
