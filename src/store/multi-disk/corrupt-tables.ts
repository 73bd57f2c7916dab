import { onCorruptTable } from '../../leveldb/index.js'

export type CorruptTables = ReturnType<typeof watchCorruptTables>

/**
 * Watches for corrupt database tables. It keeps their paths until `follow` is called, because
 * `meta/` is opened before the disks that count them exist.
 */
export function watchCorruptTables() {
  const early: string[] = []
  let report = (path: string): void => void early.push(path)
  const unsubscribe = onCorruptTable((path) => report(path))
  return {
    follow(listener: (path: string) => void): void {
      report = listener
      for (const path of early.splice(0)) listener(path)
    },
    stop: async () => unsubscribe(),
  }
}
