/**
 * Shortens `package.json` while npm packs. The program is bundled, so the published package must
 * depend only on what stays outside the bundle; the repository's own list stays whole.
 *
 *   node scripts/published-manifest.mjs shorten   before packing (prepack)
 *   node scripts/published-manifest.mjs restore   after it (postpack)
 *
 * npm runs no postpack when packing fails or is interrupted, and `npm publish` reads the file again after
 * postpack to tell the registry what to install. So `shorten` leaves a process behind that restores
 * the file as soon as npm has ended.
 */
import { spawn } from 'node:child_process'
import { existsSync, readFileSync, renameSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { EXTERNAL } from './bundled.mjs'

const ROOT = fileURLToPath(new URL('..', import.meta.url))
const MANIFEST = join(ROOT, 'package.json')
/** The whole file, while the short one is in its place. */
const WHOLE = join(ROOT, 'package.json.whole')
const POLL_MS = 100

/** What the published package says of itself. */
export function publishedManifest({ scripts, devDependencies, dependencies, ...rest }) {
  return {
    ...rest,
    dependencies: Object.fromEntries(EXTERNAL.map((name) => [name, dependencies[name]])),
    optionalDependencies: quicModules(),
  }
}

/** The compiled modules of QUIC, one for each system. npm installs only the one that fits. */
function quicModules() {
  const { packages } = JSON.parse(readFileSync(join(ROOT, 'package-lock.json'), 'utf8'))
  return packages['node_modules/@chainsafe/libp2p-quic'].optionalDependencies
}

function shorten() {
  restore()
  const text = readFileSync(MANIFEST, 'utf8')
  writeAtomically(WHOLE, text)
  // `exec` in package.json makes npm the parent of this process.
  const watcher = [fileURLToPath(import.meta.url), 'restore-after', String(process.ppid)]
  spawn(process.execPath, watcher, { detached: true, stdio: 'ignore' }).unref()
  const short = publishedManifest(JSON.parse(text))
  writeAtomically(MANIFEST, `${JSON.stringify(short, undefined, 2)}\n`)
}

function restore() {
  if (existsSync(WHOLE)) renameSync(WHOLE, MANIFEST)
}

function restoreAfter(pid) {
  const timer = setInterval(() => {
    if (isAlive(pid) && existsSync(WHOLE)) return
    clearInterval(timer)
    restore()
  }, POLL_MS)
}

function isAlive(pid) {
  try {
    process.kill(pid, 0)
    return true
  } catch {
    return false
  }
}

function writeAtomically(path, text) {
  writeFileSync(`${path}.tmp`, text)
  renameSync(`${path}.tmp`, path)
}

const [, script, command, argument] = process.argv
if (script === fileURLToPath(import.meta.url)) {
  if (command === 'shorten') shorten()
  else if (command === 'restore') {
    if (process.env.npm_command !== 'publish') restore()
  } else if (command === 'restore-after') restoreAfter(Number(argument))
  else throw new Error('usage: published-manifest.mjs shorten|restore')
}
