/** What people and their programs do to files. Each content that they save is unique. */
import type { Rng } from '../random.js'
import type { MemoryCluster } from './cluster.js'
import type { MemoryDisk } from './disk.js'
import { isAtOrBelow, split } from './paths.js'
import { type Features, IGNORE_FILE, isJunkFile, LITTER, PATTERNS } from './settings.js'

/** Few names, so that changes collide. */
const NAMES = ['a', 'b', 'c', 'd.txt', 'A']

export class Users {
  /**
   * Contents that were saved, and that no user has overwritten or removed since. They must stay in
   * a file.
   */
  readonly wanted = new Set<string>()
  /** Those of them that were never on a device. */
  readonly fromWeb = new Set<string>()
  /** Contents that a user has moved or copied. */
  readonly moved = new Set<string>()
  readonly #rng: Rng
  readonly #features: Features
  #saved = 0

  constructor(rng: Rng, features: Features) {
    this.#rng = rng
    this.#features = features
  }

  #content(length = this.#rng.pick([6, 6, 20])): string {
    const content = `${++this.#saved}`.padEnd(length, '.')
    this.wanted.add(content)
    return content
  }

  #release(entries: readonly (readonly [string, { data: string }])[], path: string): void {
    for (const [each, { data }] of entries) if (isAtOrBelow(each, path)) this.wanted.delete(data)
  }

  #noteMove(entries: readonly (readonly [string, { data: string }])[], path: string): void {
    for (const [each, { data }] of entries) if (isAtOrBelow(each, path)) this.moved.add(data)
  }

  #choose(all: readonly (readonly [string, { kind: string }])[], forbidden?: string) {
    const rng = this.#rng
    const entries = all.filter(([path]) => path !== IGNORE_FILE && !isJunkFile(path))
    const of = (kind?: string) => {
      const paths = entries
        .filter(([, node]) => (kind ?? node.kind) === node.kind)
        .map(([path]) => path)
      return paths.length === 0 ? undefined : rng.pick(paths)
    }
    const folder = rng.chance(0.4) ? undefined : of('folder')
    const name = rng.pick(NAMES.filter((each) => each !== forbidden))
    return {
      any: of(),
      other: of(),
      file: of('file'),
      free: folder === undefined ? name : `${folder}/${name}`,
      litter: folder === undefined ? LITTER : `${folder}/${LITTER}`,
      patterns: rng.pick([...PATTERNS.keys()]),
    }
  }

  /** @returns what was done, or undefined if it wasn't possible */
  actOnDisk(disk: MemoryDisk, forbidden: string | undefined): string | undefined {
    const entries = disk.entries()
    const { any, other, file, free, litter, patterns } = this.#choose(entries, forbidden)
    const isFree = disk.find(free) === undefined
    const isInside = (path: string, folder: string) =>
      `${path}/`.toLowerCase().startsWith(`${folder}/`.toLowerCase())
    const newFile = (path: string, data = this.#content()) => disk.createFile(path, data)
    const replace = (path: string, write: () => void) => {
      this.#release(entries, path)
      write()
    }
    const move = (from: string, to: string) => {
      this.#noteMove(disk.entries(), from)
      disk.rename(from, to)
    }
    const deeds: [weight: number, name: string, isPossible: unknown, run: () => void][] = [
      [8, `writes ${free}`, isFree, () => newFile(free)],
      [5, `makes the folder ${free}`, isFree, () => disk.mkdir(free, 0o755)],
      [1, `links ${free}`, isFree, () => disk.symlink(this.#content(), free)],
      [
        1,
        `copies ${file} to ${free}`,
        file && isFree,
        () => {
          this.#noteMove(entries, file!)
          newFile(free, disk.find(file!)!.data)
        },
      ],
      [
        4,
        `leaves ${litter}`,
        this.#features.litter && !disk.find(litter),
        () => newFile(litter, 'litter'),
      ],
      [
        3,
        `ignores ${JSON.stringify(patterns)}, and writes ${free} if it is free`,
        this.#features.ignoring,
        () => {
          if (isFree) newFile(free)
          if (!disk.find(IGNORE_FILE)) newFile(IGNORE_FILE, patterns)
          else if (patterns === '') disk.removeAll(IGNORE_FILE)
          else disk.overwrite(IGNORE_FILE, patterns)
        },
      ],
      [
        4,
        `edits ${file}`,
        file,
        () => replace(file!, () => disk.overwrite(file!, this.#content())),
      ],
      [
        1,
        `edits ${file}, and keeps size and time`,
        file && this.#isOld(disk, file),
        () => {
          replace(file!, () =>
            disk.overwrite(file!, this.#content(disk.find(file!)!.data.length), true),
          )
        },
      ],
      [
        2,
        `saves ${file} through a new file`,
        file,
        () =>
          replace(file!, () => {
            newFile(`${file}.new`)
            disk.rename(`${file}.new`, file!)
          }),
      ],
      [
        1,
        `makes ${file} executable, or not`,
        file,
        () => disk.setAttributes(file!, { mode: disk.find(file!)!.mode ^ 0o111 }),
      ],
      [3, `removes ${any}`, any, () => replace(any!, () => disk.removeAll(any!))],
      [
        this.#features.accidents ? 3 : 0,
        'writes many files',
        isFree,
        () => {
          disk.mkdir(free, 0o755)
          for (let number = 0; number < 7; number++) newFile(`${free}/${number}`)
        },
      ],
      [
        this.#features.accidents ? 2 : 0,
        'overwrites or removes most files',
        file,
        () => {
          const removedShare = this.#rng.pick([0, 0.5, 1])
          for (const [path, { kind }] of entries) {
            if (
              kind !== 'file' ||
              path === IGNORE_FILE ||
              isJunkFile(path) ||
              this.#rng.chance(0.2)
            )
              continue
            replace(path, () => {
              if (this.#rng.chance(removedShare)) disk.removeAll(path)
              else disk.overwrite(path, this.#content())
            })
          }
        },
      ],
      [
        6,
        `moves ${any} to ${free}`,
        any && (isFree ? !isInside(free, any) : disk.find(free) === disk.find(any)),
        () => move(any!, free),
      ],
      [
        1,
        `moves ${file} over ${any}`,
        file && any && file !== any && disk.find(any)!.kind !== 'folder',
        () => replace(any!, () => move(file!, any!)),
      ],
      [
        2,
        `swaps ${any} and ${other}`,
        any && other && !isInside(any, other) && !isInside(other, any),
        () => {
          move(any!, 'swapping')
          move(other!, any!)
          disk.rename('swapping', other!)
        },
      ],
      [
        1,
        `wraps ${any} in a folder of its name`,
        any,
        () => {
          move(any!, 'wrapping')
          disk.mkdir(any!, 0o755)
          disk.rename('wrapping', `${any}/a`)
        },
      ],
      [
        1,
        `puts ${any} in the place of its folder`,
        any?.includes('/'),
        () => {
          const [folder] = split(any!)
          move(any!, 'lifting')
          if (disk.find('lifting')!.kind === 'folder' && !disk.find('lifting/b'))
            move(folder, 'lifting/b')
          else {
            this.#release(disk.entries(), folder)
            disk.removeAll(folder)
          }
          disk.rename('lifting', folder)
        },
      ],
    ]
    const possible = deeds.filter((deed) => deed[2])
    if (possible.length === 0) return undefined
    const [, name, , run] = this.#rng.weighted(possible.map((deed) => [deed[0], deed] as const))
    run()
    disk.commit()
    return name
  }

  /**
   * A change that keeps size and time can't be seen on FAT, nor within the tick of the clock in
   * which the file arrived.
   */
  #isOld(disk: MemoryDisk, path: string): boolean {
    return !disk.kind.isFat && disk.newNode('file', '', 0).ctimeMs > disk.find(path)!.ctimeMs
  }

  /** In the web drive, over S3 or in a mount. */
  actInCluster(cluster: MemoryCluster, nowMs: number): string | undefined {
    const entries = cluster.entries()
    const { any, file, free, litter, patterns } = this.#choose(entries)
    const isFree = cluster.find(free) === undefined
    const put = (path: string, data = this.#content()) => {
      this.fromWeb.add(data)
      cluster.change(
        { kind: 'file', path, data: Buffer.from(data), mode: 0o644, mtimeMs: nowMs },
        this.#rng.chance(0.5),
      )
    }
    const remove = (path: string) => {
      this.#release(entries, path)
      cluster.change({ kind: 'remove', path })
    }
    const deeds: [number, string, unknown, () => void][] = [
      [3, `writes ${free}`, isFree, () => put(free)],
      [1, `leaves ${litter}`, this.#features.litter, () => put(litter, 'litter')],
      [
        1,
        `ignores ${JSON.stringify(patterns)}`,
        this.#features.ignoring,
        () => put(IGNORE_FILE, patterns),
      ],
      [1, `makes the folder ${free}`, isFree, () => cluster.change({ kind: 'mkdir', path: free })],
      [
        2,
        `edits ${file}`,
        file,
        () => {
          if (this.#rng.chance(0.5)) remove(file!)
          else this.#release(entries, file!)
          put(file!)
        },
      ],
      [2, `removes ${any}`, any, () => remove(any!)],
      [
        3,
        `moves ${any} to ${free}`,
        any && isFree,
        () => {
          this.#noteMove(entries, any!)
          cluster.change({ kind: 'move', path: any!, to: free })
        },
      ],
    ]
    const possible = deeds.filter((deed) => deed[2])
    if (possible.length === 0) return undefined
    const [, name, , run] = this.#rng.weighted(possible.map((deed) => [deed[0], deed] as const))
    run()
    return name
  }
}
