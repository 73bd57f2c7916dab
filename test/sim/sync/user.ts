/** What people and their programs do to files. Each content that they save is unique. */
import type { Rng } from '../random.js'
import type { MemoryCluster } from './cluster.js'
import type { MemoryDisk } from './disk.js'

/** Few names, so that changes collide. */
const NAMES = ['a', 'b', 'c', 'd.txt', 'A']

export class Users {
  /** Contents that were saved, and that no user has overwritten or removed since. They must stay in a file. */
  readonly wanted = new Set<string>()
  /** Those of them that were never on a device. */
  readonly fromWeb = new Set<string>()
  readonly #rng: Rng
  #saved = 0

  constructor(rng: Rng) {
    this.#rng = rng
  }

  #content(length = this.#rng.pick([6, 6, 20])): string {
    const content = `${++this.#saved}`.padEnd(length, '.')
    this.wanted.add(content)
    return content
  }

  #release(entries: readonly (readonly [string, { data: string }])[], path: string): void {
    for (const [each, { data }] of entries)
      if (each === path || each.startsWith(`${path}/`)) this.wanted.delete(data)
  }

  #choose(entries: readonly (readonly [string, { kind: string }])[]) {
    const rng = this.#rng
    const of = (kind?: string) => {
      const paths = entries
        .filter(([, node]) => (kind ?? node.kind) === node.kind)
        .map(([path]) => path)
      return paths.length === 0 ? undefined : rng.pick(paths)
    }
    const folder = rng.chance(0.4) ? undefined : of('folder')
    const name = rng.pick(NAMES)
    return {
      any: of(),
      other: of(),
      file: of('file'),
      free: folder === undefined ? name : `${folder}/${name}`,
    }
  }

  /** @returns what was done, or undefined if it wasn't possible */
  actOnDisk(disk: MemoryDisk): string | undefined {
    const entries = disk.entries()
    const { any, other, file, free } = this.#choose(entries)
    const isFree = disk.find(free) === undefined
    const isInside = (path: string, folder: string) =>
      `${path}/`.toLowerCase().startsWith(`${folder}/`.toLowerCase())
    const newFile = (path: string, data = this.#content()) =>
      disk.create(path, disk.newNode('file', data, 0o644))
    const replace = (path: string, write: () => void) => {
      this.#release(entries, path)
      write()
    }
    const deeds: [weight: number, name: string, isPossible: unknown, run: () => void][] = [
      [8, `writes ${free}`, isFree, () => newFile(free)],
      [5, `makes the folder ${free}`, isFree, () => disk.mkdir(free, 0o755)],
      [1, `links ${free}`, isFree, () => disk.symlink(this.#content(), free)],
      [1, `copies ${file} to ${free}`, file && isFree, () => newFile(free, disk.find(file!)!.data)],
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
        6,
        `moves ${any} to ${free}`,
        any && (isFree ? !isInside(free, any) : disk.find(free) === disk.find(any)),
        () => disk.rename(any!, free),
      ],
      [
        1,
        `moves ${file} over ${any}`,
        file && any && file !== any && disk.find(any)!.kind !== 'folder',
        () => replace(any!, () => disk.rename(file!, any!)),
      ],
      [
        2,
        `swaps ${any} and ${other}`,
        any && other && !isInside(any, other) && !isInside(other, any),
        () => {
          disk.rename(any!, 'swapping')
          disk.rename(other!, any!)
          disk.rename('swapping', other!)
        },
      ],
      [
        1,
        `wraps ${any} in a folder of its name`,
        any,
        () => {
          disk.rename(any!, 'wrapping')
          disk.mkdir(any!, 0o755)
          disk.rename('wrapping', `${any}/a`)
        },
      ],
      [
        1,
        `puts ${any} in the place of its folder`,
        any?.includes('/'),
        () => {
          const folder = any!.slice(0, any!.lastIndexOf('/'))
          disk.rename(any!, 'lifting')
          if (disk.find('lifting')!.kind === 'folder' && !disk.find('lifting/b'))
            disk.rename(folder, 'lifting/b')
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

  /** A change that keeps size and time can't be seen on FAT, nor within the tick of the clock in which the file arrived. */
  #isOld(disk: MemoryDisk, path: string): boolean {
    return !disk.kind.isFat && disk.newNode('file', '', 0).ctimeMs > disk.find(path)!.ctimeMs
  }

  /** In the web drive, over S3 or in a mount. */
  actInCluster(cluster: MemoryCluster, nowMs: number): string | undefined {
    const entries = cluster.entries()
    const { any, file, free } = this.#choose(entries)
    const isFree = cluster.find(free) === undefined
    const put = (path: string) => {
      const data = this.#content()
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
        () => cluster.change({ kind: 'move', path: any!, to: free }),
      ],
    ]
    const possible = deeds.filter((deed) => deed[2])
    if (possible.length === 0) return undefined
    const [, name, , run] = this.#rng.weighted(possible.map((deed) => [deed[0], deed] as const))
    run()
    return name
  }
}
