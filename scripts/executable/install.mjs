/** Installs pinned packages from npm for any system, into the cache of the clone. */
import { execSync } from 'node:child_process'
import { createHash } from 'node:crypto'
import fs from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'

const CACHE = fileURLToPath(new URL('../../node_modules/.cache', import.meta.url))

/**
 * Installs the packages of a lock file that fit a system, unless that is done. npm checks their
 * hashes.
 *
 * @param name begins the name of the folder
 * @param lock the text of a `package-lock.json`
 * @param os a value of `process.platform`
 * @param cpu a value of `process.arch`
 * @param required paths in the lock file. npm silently skips an optional package that it can't
 *   download
 * @returns the folder that contains `node_modules`
 * @throws if a required package could not be installed
 */
export function installLocked({ name, lock, os, cpu, required }) {
  const hash = createHash('sha256').update(lock).digest('hex').slice(0, 16)
  const folder = join(CACHE, `${name}-${os}-${cpu}-${hash}`)
  const done = join(folder, 'installed')
  const missing = () => required.filter((path) => !fs.existsSync(join(folder, path)))
  if (fs.existsSync(done) && missing().length === 0) return folder

  const names = (paths) => paths.map((path) => path.replace(/^node_modules\//, '')).join(', ')
  console.error(`downloading ${names(required)} from npm`)
  fs.mkdirSync(folder, { recursive: true })
  fs.writeFileSync(join(folder, 'package.json'), JSON.stringify(JSON.parse(lock).packages['']))
  fs.writeFileSync(join(folder, 'package-lock.json'), lock)
  const system = `--os=${os} --cpu=${cpu} --libc=glibc`
  const options = '--ignore-scripts --no-bin-links --include=optional --no-audit --no-fund'
  // Through a shell, because npm is a batch file on Windows. Callers read a path from our stdout.
  execSync(`npm ci --prefix . ${system} ${options} --loglevel error`, {
    cwd: folder,
    stdio: ['ignore', 'ignore', 'inherit'],
  })
  if (missing().length > 0) throw new Error(`npm could not download ${names(missing())}`)
  fs.writeFileSync(done, '')
  return folder
}
