/** A folder that a real node publishes under a name, and its readers. */
import { createHash } from 'node:crypto'
import { mkdirSync, readdirSync, readFileSync, statSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import type { TestNode } from './processes.js'
import { tempDir } from './temp.js'
import { runTemporary, spawnTemporary } from './temporary-peers.js'

/** Creates the folder `site`, which `publish` publishes as `blog`. */
export function namedSite(publisher: TestNode) {
  const path = join(tempDir(), 'site')
  return {
    path,
    write: (files: Record<string, string | Uint8Array>) => writeFiles(path, files),
    /** Moves the name to the folder's current content, and returns the ticket. */
    async publish(...flags: string[]): Promise<string> {
      const args = ['publish', '-r', path, '--as', 'blog', ...flags]
      const { stdout } = await publisher.ok(args, { ownProcess: false })
      return /^ticket (\S+)$/m.exec(stdout)![1]!
    },
  }
}

/** Writes files below a folder, and creates their parents. */
export function writeFiles(folder: string, files: Record<string, string | Uint8Array>): void {
  for (const [name, content] of Object.entries(files)) {
    mkdirSync(dirname(join(folder, name)), { recursive: true })
    writeFileSync(join(folder, name), content)
  }
}

/** Creates a user with an empty working folder, whose commands use this node or a temporary peer. */
export function newReader(node?: TestNode) {
  const [cwd, env] = [tempDir(), { XDG_STATE_HOME: tempDir() }]
  return {
    cwd,
    site: join(cwd, 'site'),
    run: (...args: string[]) =>
      node ? node.run(args, { cwd, env }) : runTemporary(args, { cwd, env }),
    spawn: (...args: string[]) =>
      spawnTemporary(args, { cwd, env: { ...env, ...(node && { DPS_PATH: node.dataDir }) } }),
  }
}

/** Returns the hash of each file below a folder, by its relative path. */
export function hashesBelow(folder: string): Record<string, string> {
  const files = readdirSync(folder, { recursive: true, encoding: 'utf8' }).filter((name) =>
    statSync(join(folder, name)).isFile(),
  )
  const hashOf = (name: string) =>
    createHash('sha256')
      .update(readFileSync(join(folder, name)))
      .digest('hex')
  return Object.fromEntries(files.map((name) => [name, hashOf(name)]))
}

/** Returns the bytes of blocks that a node's current process has sent to other peers. */
export function sentBytes(node: TestNode): Promise<number> {
  return sumOf(node, 'dps_exchange_bytes_total{direction="out"')
}

/** Returns the bytes of blocks that a node's current process has received, even in vain. */
export function receivedBytes(node: TestNode): Promise<number> {
  return sumOf(node, 'dps_network_reply_bytes_total{')
}

async function sumOf(node: TestNode, prefix: string): Promise<number> {
  const headers = { authorization: `Bearer ${node.token}` }
  const metrics = await (await fetch(`${node.api}/metrics`, { headers })).text()
  const lines = metrics.split('\n').filter((line) => line.startsWith(prefix))
  return lines.reduce((sum, line) => sum + Number(line.split(' ').at(-1)), 0)
}
