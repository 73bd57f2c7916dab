/**
 * The oracle: which acknowledged files must survive, given the media that were lost. It knows
 * nothing about placement, so it requires a file only if every possible placement would keep it.
 */

/**
 * Names the contents of a disk, or the vault. A disk that is restored from an image becomes a new
 * medium, and its former one is lost.
 */
export type Medium = string
export const VAULT: Medium = 'vault'

/** Says that some media can supply a file as long as at most `tolerated` of them are missing. */
export interface Guarantee {
  media: readonly Medium[]
  tolerated: number
}

/** One acknowledged version of a file, which nobody has deleted or overwritten. */
export interface Version {
  name: string
  sha256: string
  guarantees: Partial<Record<'server' | 'degraded' | 'spare' | 'vault' | 'image', Guarantee>>
  /** The media whose metadata lists this version. */
  listedOn: readonly Medium[]
  /** A few bytes of a photo, by which a bad sector finds it on a disk. */
  sample?: Buffer
}

/** A bad sector costs the file that it hits, and the one whose missing shard depends on it. */
const FILES_PER_BAD_SECTOR = 2

export class Ledger {
  versions: Version[] = []
  /** The medium of each bad sector that the drive has not dealt with yet. */
  badSectors: Medium[] = []
  readonly #lost = new Set<Medium>()
  /** Includes uploads that failed, because they may have been committed anyway. */
  readonly #uploaded = new Set<string>()

  noteUpload(name: string, sha256: string): void {
    this.#uploaded.add(`${name} ${sha256}`)
  }

  wasUploaded(name: string, sha256: string): boolean {
    return this.#uploaded.has(`${name} ${sha256}`)
  }

  /** Stops requiring a version, or all versions of the file if `sha256` is undefined. */
  release(name: string, sha256: string | undefined): void {
    this.versions = this.versions.filter(
      (version) => version.name !== name || (sha256 !== undefined && version.sha256 !== sha256),
    )
  }

  lose(medium: Medium): void {
    this.#lost.add(medium)
  }

  /**
   * Returns the versions that must be readable while the `absent` media are disconnected, except
   * for the few that {@link unexcused} allows bad sectors to cost.
   */
  required(absent: readonly Medium[] = []): Version[] {
    const isMissing = (medium: Medium) => this.#lost.has(medium) || absent.includes(medium)
    const holds = ({ media, tolerated }: Guarantee) => media.filter(isMissing).length <= tolerated
    return this.versions.filter(({ guarantees }) => Object.values(guarantees).some(holds))
  }

  /**
   * Returns those of the missing versions that bad sectors don't explain. They explain a bounded
   * number, and only among the files that depend on a disk with bad sectors.
   */
  unexcused(missing: Version[], absent: readonly Medium[]): Version[] {
    const safe = this.required([...absent, ...this.badSectors])
    const exposed = missing.filter((version) => !safe.includes(version))
    // Identical files share their chunks.
    const count = new Set(exposed.map(({ sha256 }) => sha256)).size
    const isExplained = count <= FILES_PER_BAD_SECTOR * this.badSectors.length
    return isExplained ? missing.filter((version) => safe.includes(version)) : missing
  }

  /** Returns the versions that must be reported if they are unreadable. */
  known(): Version[] {
    return this.versions.filter(({ listedOn }) => listedOn.some((each) => !this.#lost.has(each)))
  }
}
