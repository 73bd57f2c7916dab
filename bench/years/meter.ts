/** Measures files, the rows of the open LevelDB databases, and how many rows this process reads. */
import fs from 'node:fs'
import { join, relative } from 'node:path'
import { Level } from 'level'

type Method = (this: Level, ...given: unknown[]) => unknown

const databases = new Set<Level>()
let rowsRead = 0

function wrap(owner: object, name: string, after: (result: unknown, self: Level) => void): void {
  const methods = owner as Record<string, Method>
  const method = methods[name]!
  methods[name] = function (...given) {
    const result = method.apply(this, given)
    if (result instanceof Promise) result.then((value) => after(value, this)).catch(() => {})
    else after(result, this)
    return result
  }
}

/** Call it before a database is opened. @param scratch a path for a database of its own */
export async function watchDatabases(scratch: string): Promise<void> {
  const sample = new Level(scratch)
  await sample.open()
  const iterator = sample.iterator()
  await sample.close()
  wrap(Level.prototype, '_open', (_, database) => databases.add(database))
  wrap(Level.prototype, '_close', (_, database) => databases.delete(database))
  const count = (result: unknown) => {
    rowsRead += Array.isArray(result) ? result.length : 1
  }
  for (const name of ['_get', '_getSync', '_getMany', '_has', '_hasMany'])
    wrap(Level.prototype, name, count)
  wrap(Object.getPrototypeOf(iterator), '_nextv', count)
  wrap(Object.getPrototypeOf(iterator), '_next', () => rowsRead++)
}

export function totalRowsRead(): number {
  return rowsRead
}

export interface TableSize {
  rows: number
  bytes: number
}

/**
 * The tables of a node, like `state e/` and `meta refs`. Its other databases count as one table
 * each, without the chunks.
 */
export async function tablesOf(dataDir: string): Promise<Record<string, TableSize>> {
  const tables: Record<string, TableSize> = {}
  for (const database of [...databases]) {
    const path = relative(dataDir, database.location)
    if (path.startsWith('..') || path.startsWith('disk/chunks/') || database.status !== 'open')
      continue
    const tableOf = (key: string) => {
      if (path.startsWith('raft/state'))
        return key.startsWith('\xff') ? 'state journal' : `state ${key.slice(0, 2)}`
      return path === 'meta' ? `meta ${key.split('!')[1]}` : path.replace(/^vaults\/.*/, 'vaults')
    }
    const rows = database.iterator<Buffer, Buffer>({
      keyEncoding: 'buffer',
      valueEncoding: 'buffer',
    })
    // The node may close a database meanwhile.
    for (const [key, value] of await rows.all().catch(() => [])) {
      const name = tableOf(key.toString('latin1'))
      tables[name] ??= { rows: 0, bytes: 0 }
      tables[name].rows++
      tables[name].bytes += key.length + value.length
    }
  }
  return tables
}

/**
 * The bytes of all files below a folder, by the group that `groupOf` gives to their relative paths.
 */
export function fileBytes(top: string, groupOf: (path: string) => string): Record<string, number> {
  const groups: Record<string, number> = {}
  const folders = ['']
  for (const folder of folders) {
    for (const entry of entriesOf(join(top, folder))) {
      const path = folder + entry.name
      if (entry.isDirectory()) folders.push(`${path}/`)
      else {
        const sizeBytes = fs.statSync(join(top, path), { throwIfNoEntry: false })?.size ?? 0
        groups[groupOf(path)] = (groups[groupOf(path)] ?? 0) + sizeBytes
      }
    }
  }
  return groups
}

/** None if the folder was deleted meanwhile. */
function entriesOf(folder: string): fs.Dirent[] {
  return fs.existsSync(folder) ? fs.readdirSync(folder, { withFileTypes: true }) : []
}
