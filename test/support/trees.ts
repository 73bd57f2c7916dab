/** Local folders and folders of the drive as plain objects, for the tests of sync. */
import * as fs from 'node:fs'
import { dirname, join } from 'node:path'
import type { ApiClient } from '../../src/client/index.js'
import { sha256 } from './data.js'
import { collect } from './files.js'

/**
 * Contents by path. A symlink has `-> target`, and a large file its hash. A folder is named only if
 * it is empty, with a final `/`.
 */
export type Tree = Record<string, string>

const TEXT_BYTES_MAX = 64 * 1024

export function contentOf(bytes: Buffer): string {
  return bytes.length > TEXT_BYTES_MAX ? sha256(bytes) : bytes.toString()
}

/** Without the folder that sync keeps for itself. */
export function localTree(root: string, prefix = ''): Tree {
  const tree: Tree = {}
  const entries = fs.readdirSync(join(root, prefix), { withFileTypes: true })
  if (entries.length === 0 && prefix !== '') tree[prefix] = ''
  for (const entry of entries) {
    const path = prefix + entry.name
    if (path === '.dps-sync') continue
    if (entry.isDirectory()) Object.assign(tree, localTree(root, `${path}/`))
    else if (entry.isSymbolicLink()) tree[path] = `-> ${fs.readlinkSync(join(root, path))}`
    else tree[path] = contentOf(fs.readFileSync(join(root, path)))
  }
  return tree
}

/**
 * Every name below a folder with its time and the hash of its bytes. It differs after any write.
 */
export function exactTree(root: string): string[] {
  return ['.', ...fs.readdirSync(root, { recursive: true, encoding: 'utf8' })].map((name) => {
    const stats = fs.statSync(join(root, name))
    return `${name} ${stats.mtimeMs} ${stats.isFile() && sha256(fs.readFileSync(join(root, name)))}`
  })
}

export async function driveTree(client: ApiClient, root: string, prefix = ''): Promise<Tree> {
  const tree: Tree = {}
  const pages = await collect(client.namespace.listPath({ path: `${root}/${prefix}` }))
  const entries = pages.flatMap((page) => page.entries)
  if (entries.length === 0 && prefix !== '') tree[prefix] = ''
  for (const { name, kind, path, target } of entries) {
    if (kind === 'directory')
      Object.assign(tree, await driveTree(client, root, `${prefix}${name}/`))
    else if (kind === 'symlink') tree[prefix + name] = `-> ${target}`
    else {
      const { body } = await client.downloadPath(path)
      tree[prefix + name] = contentOf(Buffer.concat(await collect(body)))
    }
  }
  return tree
}

/** Writes files in place, and makes symlinks and folders. */
export function writeTree(root: string, tree: Record<string, string | Buffer>): void {
  for (const [name, content] of Object.entries(tree)) {
    const path = join(root, name)
    fs.mkdirSync(name.endsWith('/') ? path : dirname(path), { recursive: true })
    if (name.endsWith('/')) continue
    if (typeof content === 'string' && content.startsWith('-> '))
      fs.symlinkSync(content.slice(3), path)
    else fs.writeFileSync(path, content)
  }
}

/** So many files with different contents. */
export function manyFiles(count: number, prefix = '', text = 'file'): Tree {
  return Object.fromEntries(Array.from({ length: count }, (_, i) => [prefix + i, `${text} ${i}`]))
}
