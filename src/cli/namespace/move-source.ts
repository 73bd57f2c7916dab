/**
 * Checks that it is safe for `put --move` to empty a folder.
 *
 * Deleting files would corrupt some folders, such as data directories and vaults, and in synced
 * folders the deletions would propagate to other machines. These folders are recognised by their
 * marker files, so the check also finds those that belong to other nodes and programs.
 */
import { statSync } from 'node:fs'
import { access, constants, readdir } from 'node:fs/promises'
import { dirname, sep } from 'node:path'
import { DpsError } from '../../base/index.js'
import { localPath, readableName } from '../../content/index.js'
import { allMountPoints } from '../../fs-layout/index.js'
import type { FoundEntry } from '../../ingest/index.js'
import { type ImportSize, measureFolder } from './import-size.js'

const BESIDE = 'move its sibling folders individually instead'
const STOP_SYNCING = 'the deletions would be synced to your other computers'

/**
 * The kinds of folders that `put --move` must not empty. A folder matches a kind if each of the
 * kind's marker patterns matches at least one of the folder's entries.
 */
const PROTECTED_FOLDERS = [
  {
    what: 'a dps-node data directory',
    markers: [/^version\.json(\.copy)?$/, /^(identity\.key|device\.json)(\.copy)?$/],
    hint: BESIDE,
  },
  { what: 'a disk used by dps-node', markers: [/^disk\.json(\.copy)?$/, /^chunks$/], hint: BESIDE },
  { what: 'a vault', markers: [/^keys$/, /^(packs|catalogs|latest)$/], hint: BESIDE },
  {
    what: 'a folder that dps-node syncs',
    markers: [/^\.dps-sync$/],
    hint: `${STOP_SYNCING}. Move .dps-sync out of the folder once you have stopped syncing it with: dps-node sync rm FOLDER`,
  },
  {
    what: 'a folder that another program syncs',
    // Syncthing, Dropbox, and the desktop clients of Nextcloud and ownCloud.
    markers: [/^(\.stfolder|\.dropbox\.cache|\._?sync_\w+\.db)$/],
    hint: `${STOP_SYNCING}. Remove the folder from that program, then delete the marker that it left behind`,
  },
]

/** The local folder whose files `put --move` imports and then deletes. */
export class MoveSource {
  /** Absolute path of the folder, with symlinks resolved. */
  readonly root: string
  readonly #device: bigint
  #mountPoints = new Set(allMountPoints())

  constructor(root: string) {
    this.root = root
    this.#device = statSync(root, { bigint: true }).dev
  }

  /** Reloads the system's mount table. */
  refresh(): void {
    this.#mountPoints = new Set(allMountPoints())
  }

  /**
   * Checks whether an entry is the mount point of another file system. The move doesn't descend
   * into mount points.
   */
  isMountPoint({ path, stats }: FoundEntry): boolean {
    return this.#mountPoints.has(path) || (stats.isDirectory() && stats.dev !== this.#device)
  }

  /**
   * Scans the whole tree to check that it can be moved, and returns its size.
   *
   * @throws FAILED_PRECONDITION if the folder is read-only, or if it contains or is inside a
   *   protected folder or a mount of the drive
   */
  async check(signal: AbortSignal): Promise<ImportSize> {
    await access(this.root, constants.W_OK).catch(() => {
      throw this.#refusal(this.root, 'read-only', 'to copy it instead, omit --move')
    })
    if (process.platform === 'linux') {
      const { listMounts } = await import('../../mount/index.js')
      const overlaps = (a: string, b: string) => `${a}${sep}`.startsWith(`${b}${sep}`)
      for (const { folder } of listMounts()) {
        if (overlaps(folder, this.root) || overlaps(this.root, folder))
          throw this.#refusal(
            folder,
            'a mount of the drive',
            'to move files within the drive, run: dps-node mv FROM TO',
          )
      }
    }
    for (let folder = this.root; ; folder = dirname(folder)) {
      await this.checkFolder(folder)
      if (folder === dirname(folder)) break
    }
    return await measureFolder(this.root, signal, async (entry) => {
      if (this.isMountPoint(entry)) return false
      if (entry.stats.isDirectory()) await this.checkFolder(entry.path)
      return true
    })
  }

  /**
   * Checks a single folder for the markers in `PROTECTED_FOLDERS`.
   *
   * @throws FAILED_PRECONDITION if the folder is protected
   */
  async checkFolder(folder: string): Promise<void> {
    const names = await readdir(localPath(folder)).catch(() => [])
    for (const { what, markers, hint } of PROTECTED_FOLDERS) {
      const found = markers.map((marker) => names.find((name) => marker.test(name)))
      if (!found.includes(undefined))
        throw this.#refusal(folder, `${what} (it contains ${found.join(' and ')})`, hint)
    }
  }

  #refusal(folder: string, what: string, hint: string): DpsError {
    const relation = folder.length > this.root.length ? 'contains' : 'is inside'
    const where = folder === this.root ? 'is' : `${relation} ${readableName(folder)}, which is`
    const message = `can't move ${readableName(this.root)}: it ${where} ${what}`
    return new DpsError('FAILED_PRECONDITION', message, { hint })
  }
}
