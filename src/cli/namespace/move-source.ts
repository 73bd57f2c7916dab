/**
 * Checks the folder that `put --move` is about to empty. Deleting files would damage some folders, or would spread to
 * other machines. They are recognised by their marker files, so those of other nodes and programs are found too.
 */
import { statSync } from 'node:fs'
import { access, constants, readdir } from 'node:fs/promises'
import { dirname, sep } from 'node:path'
import { DpsError } from '../../base/index.js'
import { localPath, readableName } from '../../content/index.js'
import { allMountPoints } from '../../filesystem/index.js'
import type { FoundEntry } from '../../ingest/index.js'
import { type ImportSize, measureFolder } from './import-size.js'

const BESIDE = 'move the folders beside it one by one'
const STOP_SYNCING = 'the deletions would reach the other computers'

/** A folder is of a kind if each pattern matches one of its entries. */
const PROTECTED_FOLDERS = [
  {
    what: 'a data directory of dps-node',
    markers: [/^version\.json(\.copy)?$/, /^(identity\.key|device\.json)(\.copy)?$/],
    hint: BESIDE,
  },
  { what: 'a disk of dps-node', markers: [/^disk\.json(\.copy)?$/, /^chunks$/], hint: BESIDE },
  { what: 'a vault', markers: [/^keys$/, /^(packs|catalogs|latest)$/], hint: BESIDE },
  {
    what: 'a folder that dps-node syncs',
    markers: [/^\.dps-sync$/],
    hint: `${STOP_SYNCING}. Move .dps-sync out of the folder, after ending the pair with: dps-node sync rm FOLDER`,
  },
  {
    what: 'a folder that another program syncs',
    // Syncthing, Dropbox, and the desktop clients of Nextcloud and ownCloud.
    markers: [/^(\.stfolder|\.dropbox\.cache|\._?sync_\w+\.db)$/],
    hint: `${STOP_SYNCING}. Remove the folder from that program, and then delete the marker that it has left`,
  },
]

/** The folder whose files are moved. */
export class MoveSource {
  /** Without symlinks. */
  readonly root: string
  readonly #device: bigint
  #mountPoints = new Set(allMountPoints())

  constructor(root: string) {
    this.root = root
    this.#device = statSync(root, { bigint: true }).dev
  }

  /** Reads the table of mounts again. */
  refresh(): void {
    this.#mountPoints = new Set(allMountPoints())
  }

  /** Whether another file system is mounted on an entry. The move doesn't enter it. */
  isMountPoint({ path, stats }: FoundEntry): boolean {
    return this.#mountPoints.has(path) || (stats.isDirectory() && stats.dev !== this.#device)
  }

  /**
   * Reads the whole tree, and returns its size.
   *
   * @throws FAILED_PRECONDITION if it is read-only, or contains or lies in a protected folder or a mount of the drive
   */
  async check(signal: AbortSignal): Promise<ImportSize> {
    await access(this.root, constants.W_OK).catch(() => {
      throw this.#refusal(this.root, 'read-only', 'copy it, without --move')
    })
    if (process.platform === 'linux') {
      const { listMounts } = await import('../../mount/index.js')
      const overlaps = (a: string, b: string) => `${a}${sep}`.startsWith(`${b}${sep}`)
      for (const { folder } of listMounts()) {
        if (overlaps(folder, this.root) || overlaps(this.root, folder))
          throw this.#refusal(
            folder,
            'a mount of the drive',
            'inside the drive, use: dps-node mv FROM TO',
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

  /** @throws FAILED_PRECONDITION if it is a protected folder */
  async checkFolder(folder: string): Promise<void> {
    const names = await readdir(localPath(folder)).catch(() => [])
    for (const { what, markers, hint } of PROTECTED_FOLDERS) {
      const found = markers.map((marker) => names.find((name) => marker.test(name)))
      if (!found.includes(undefined))
        throw this.#refusal(folder, `${what} (it has ${found.join(' and ')})`, hint)
    }
  }

  #refusal(folder: string, what: string, hint: string): DpsError {
    const relation = folder.length > this.root.length ? 'contains' : 'is inside'
    const where = folder === this.root ? 'is' : `${relation} ${readableName(folder)}, which is`
    const message = `can't move ${readableName(this.root)}: it ${where} ${what}`
    return new DpsError('FAILED_PRECONDITION', message, { hint })
  }
}
