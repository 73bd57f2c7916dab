/** `salvage` writes the files of a cluster from the disks of dead nodes, without any running node. */
import { constants, type Stats } from 'node:fs'
import { lstat, mkdir, mkdtemp, open, realpath, rename, rm, symlink } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { DpsError, toDpsError } from '../../base/index.js'
import { fileNameProblem, localPath, readableName } from '../../content/index.js'
import { readTarget } from '../../ingest/index.js'
import type { MissingParts, Salvage, SavedEntry } from '../../recovery/index.js'
import type { CliCommand, CommandContext } from '../api/context.js'
import { displayPath, pathBelow, requireParentFolder } from '../local/get-place.js'
import { WrittenNames } from '../local/names.js'
import { type FetchedSymlink, staysInside } from '../local/symlinks.js'
import {
  type FileAttributes,
  isUnsupported,
  localError,
  NEW_FOLDER_MODE,
  restoreAttributes,
} from '../local/write-file.js'
import { EXIT_PARTLY } from '../output/errors.js'
import { count, humanBytes, shown } from '../output/format.js'

export const salvage: CliCommand = async (context, [given], options) => {
  const directories = (given as string[]).map((path) => resolve(context.io.cwd, path))
  const out = resolve(context.io.cwd, options.to as string)
  await requireParentFolder(out)
  await refuseToWriteInto(directories, out)
  const { Salvage } = await import('../../recovery/index.js')
  const scratch = await mkdtemp(join(tmpdir(), 'dps-salvage-'))
  try {
    context.progress.waiting('reading the disks')
    const source = await Salvage.open({ directories, scratch })
    try {
      for (const problem of source.problems) context.noteAsIs(`warning: ${problem}`)
      const writer = new SalvageWriter(context, source, out)
      await writer.run()
      return writer.report()
    } finally {
      await source.close()
    }
  } finally {
    await rm(scratch, { recursive: true, force: true })
  }
}

async function refuseToWriteInto(directories: readonly string[], out: string): Promise<void> {
  const target = await realpath(out).catch(async () => join(await realpath(join(out, '..')), 'new'))
  for (const directory of directories) {
    const from = await realpath(directory).catch(() => {
      throw new DpsError('NOT_FOUND', `there is no folder ${directory}`, { exitCode: 1 })
    })
    if (pathBelow(from, target) === undefined) continue
    throw new DpsError('INVALID_ARGUMENT', `${out} is inside ${directory}, which is only read`, {
      hint: 'write to another disk with: --to OUT',
    })
  }
}

/** A full or failing disk would stop all other files too. A name or size that the file system refuses would not. */
function concernsOneEntry(error: unknown): boolean {
  const { code = '' } = error as NodeJS.ErrnoException
  return [
    'DATA_LOSS',
    'ENAMETOOLONG',
    'EILSEQ',
    'EINVAL',
    'EFBIG',
    'EEXIST',
    'ALREADY_EXISTS',
  ].includes(code)
}

/** Writes the files folder by folder. It can be repeated: complete files are not written again. */
class SalvageWriter {
  readonly #context: CommandContext
  readonly #source: Salvage
  readonly #out: string
  readonly #links: (FetchedSymlink & { entry: SavedEntry })[] = []
  readonly #incomplete: string[] = []
  readonly #leftOut: string[] = []
  #files = 0
  #writtenBytes = 0
  #resumedFiles = 0
  #doneBytes = 0

  constructor(context: CommandContext, source: Salvage, out: string) {
    this.#context = context
    this.#source = source
    this.#out = out
  }

  async run(): Promise<void> {
    this.#context.progress.start('writing')
    await this.#makeFolder([])
    await this.#folder(0, [])
    // Links come last, so that nothing is written through them.
    for (const link of this.#links) await this.#link(link)
  }

  async #folder(directoryId: number, names: readonly string[]): Promise<void> {
    const { signal } = this.#context
    const written = new WrittenNames()
    for await (const entries of this.#source.entries(directoryId, { signal })) {
      for (const entry of entries) {
        signal.throwIfAborted()
        const path = [...names, entry.name]
        await this.#entry(entry, path, written).catch((error) => {
          signal.throwIfAborted()
          if (!concernsOneEntry(error)) throw localError(this.#place(path), error)
          this.#leaveOut(path, toDpsError(error).message)
        })
      }
    }
  }

  async #entry(entry: SavedEntry, names: readonly string[], written: WrittenNames): Promise<void> {
    const problem = fileNameProblem(entry.name)
    if (problem !== undefined) return this.#leaveOut(names, problem)
    // A twin with the same size and time would pass for this file.
    written.claim(this.#place(names))
    if (entry.kind === 'symlink') {
      this.#links.push({ path: names, target: entry.target!, entry })
    } else if (entry.kind === 'directory') {
      if (!(await this.#makeFolder(names))) return
      await this.#folder(entry.directoryId!, names)
      // Last, because new entries change the time.
      await restoreAttributes(this.#place(names), entry.attributes)
    } else await this.#file(entry, names, written)
  }

  /** @returns false if something else is in the way */
  async #makeFolder(names: readonly string[]): Promise<boolean> {
    const path = this.#place(names)
    const stats = await statOf(path)
    if (stats === undefined) await mkdir(localPath(path), { mode: NEW_FOLDER_MODE })
    else if (!stats.isDirectory()) this.#leaveOut(names, IN_THE_WAY)
    return stats?.isDirectory() ?? true
  }

  async #file(entry: SavedEntry, names: readonly string[], written: WrittenNames): Promise<void> {
    const { fileId, sizeBytes, attributes } = entry
    const path = this.#place(names)
    const stats = await statOf(path)
    if (stats !== undefined) {
      if (isComplete(stats, entry)) {
        this.#resumedFiles++
        this.#files++
        this.#showBytes(sizeBytes)
      } else this.#leaveOut(names, IN_THE_WAY)
      return
    }
    const unfinished = `${path}.incomplete`
    written.claim(unfinished)
    const { O_RDWR, O_CREAT, O_NOFOLLOW } = constants
    const file = await open(localPath(unfinished), O_RDWR | O_CREAT | (O_NOFOLLOW ?? 0), 0o600)
    let missing: MissingParts | undefined
    try {
      const options = { signal: this.#context.signal, onBytes: this.#showBytes }
      missing = await this.#source.copy({ fileId: fileId!, sizeBytes }, file, options)
    } finally {
      await file.close()
    }
    if (missing !== undefined) {
      await this.#keepIncomplete(entry, names, missing)
      return
    }
    await restoreAttributes(unfinished, attributes)
    await rename(localPath(unfinished), localPath(path))
    this.#files++
    this.#writtenBytes += sizeBytes
  }

  async #keepIncomplete(
    entry: SavedEntry,
    names: readonly string[],
    { missingBytes, nodes }: MissingParts,
  ): Promise<void> {
    const { sizeBytes } = entry
    const path = `/${names.join('/')}`
    const unfinished = `${this.#place(names)}.incomplete`
    if (missingBytes === sizeBytes) await rm(localPath(unfinished))
    if (this.#context.json) {
      this.#context.value({ event: 'incomplete', path, sizeBytes, missingBytes, nodes })
    }
    const where = nodes.length > 0 ? `; it was also on: ${nodes.join(', ')}` : ''
    const missing = `${humanBytes(missingBytes)} of ${humanBytes(sizeBytes)} are missing`
    this.#incomplete.push(`${shown(readableName(path))}: ${missing}${where}`)
  }

  async #link({
    path: names,
    target,
    entry,
  }: FetchedSymlink & { entry: SavedEntry }): Promise<void> {
    const path = this.#place(names)
    const stats = await statOf(path)
    if (stats?.isSymbolicLink() && (await readTarget(path)) === target) return
    if (stats !== undefined) this.#leaveOut(names, IN_THE_WAY)
    else if (!(await staysInside(this.#out, { path: names, target }))) {
      this.#leaveOut(names, `the symlink may lead out of the folder: ${entry.target}`)
    } else {
      await symlink(localPath(target), localPath(path)).catch((error) => {
        // Windows requires a privilege for symlinks.
        if (!isUnsupported(error)) throw localError(path, error)
        this.#leaveOut(names, 'this system refuses to make symlinks')
      })
    }
  }

  #leaveOut(names: readonly string[], reason: string): void {
    const path = `/${names.join('/')}`
    if (this.#context.json) this.#context.value({ event: 'leftOut', path, reason })
    this.#leftOut.push(`${shown(readableName(path))}: ${reason}`)
  }

  #place(names: readonly string[]): string {
    return join(this.#out, ...names)
  }

  readonly #showBytes = (bytes: number): void => {
    this.#doneBytes += bytes
    const { sizeBytes } = this.#source.totals()
    this.#context.progress.update(this.#doneBytes, sizeBytes, count(this.#files, 'file'))
  }

  /** @returns the exit code */
  report(): number {
    const context = this.#context
    const incomplete = this.#incomplete.length
    const leftOut = this.#leftOut.length
    if (context.json) {
      context.value({
        event: 'summary',
        path: this.#out,
        files: this.#files,
        resumedFiles: this.#resumedFiles,
        writtenBytes: this.#writtenBytes,
        incomplete,
        leftOut,
      })
    } else {
      for (const line of [...this.#incomplete, ...this.#leftOut]) context.line(line)
      const place = shown(displayPath(context.io.cwd, this.#out))
      const before = this.#resumedFiles > 0 ? `, ${this.#resumedFiles} of them before` : ''
      context.line(`saved ${count(this.#files, 'file')} to ${place}${before}`)
      if (incomplete > 0) context.line(`${count(incomplete, 'file')} incomplete`)
      if (leftOut > 0) context.line(`${count(leftOut, 'entry', 'entries')} left out`)
    }
    return incomplete + leftOut > 0 ? EXIT_PARTLY : 0
  }
}

const IN_THE_WAY = 'something else with this name is in the way'
/** Some file systems store times only to two seconds. */
const TIME_MS = 2_000

function isComplete(
  stats: Stats,
  { sizeBytes, attributes }: { sizeBytes: number; attributes: FileAttributes },
): boolean {
  const isSameTime = Math.abs(stats.mtimeMs - Number(attributes.mtimeNs) / 1e6) <= TIME_MS
  return stats.isFile() && stats.size === sizeBytes && isSameTime
}

function statOf(path: string): Promise<Stats | undefined> {
  return lstat(localPath(path)).catch((error: NodeJS.ErrnoException) => {
    if (error.code === 'ENOENT') return undefined
    throw error
  })
}
