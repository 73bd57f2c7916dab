/**
 * Builds the web app into `dist/web`, if one of its sources or the lock file has changed since the
 * last time.
 */
import { createHash } from 'node:crypto'
import { existsSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join, relative } from 'node:path'
import { gzipSync } from 'node:zlib'

/** Beside `dist/web`: what it was built from, and the packages that it contains. */
export const WEB_STAMP = '.web.json'

/** The app computes CIDs and reads messages with the node's own code. */
const SOURCES = ['web', 'src/base', 'src/content', 'src/api-protocol', 'src/wire/api']

function hashOf(root) {
  const hash = createHash('sha256')
  const add = (path) => hash.update(`${relative(root, path)}\0`).update(readFileSync(path))
  const files = SOURCES.flatMap((folder) =>
    readdirSync(join(root, folder), { recursive: true, withFileTypes: true }),
  )
    .filter((entry) => entry.isFile())
    .map((entry) => join(entry.parentPath, entry.name))
  for (const path of files.sort()) add(path)
  for (const name of ['package-lock.json', 'scripts/build-web.mjs']) add(join(root, name))
  return hash.digest('hex')
}

/**
 * @returns one file of each npm package that the app contains; `undefined` if the packages that it
 *   is made of are not installed
 */
export async function buildWeb(root, out) {
  const stamp = join(out, WEB_STAMP)
  const hash = hashOf(root)
  if (existsSync(stamp) && existsSync(join(out, 'web', 'index.html'))) {
    const last = JSON.parse(readFileSync(stamp, 'utf8'))
    if (last.hash === hash) return last.inputs
  }
  if (!existsSync(join(root, 'node_modules', 'react-aria-components'))) return undefined
  // Tests run the build with another value, and React would become five times as large.
  process.env.NODE_ENV = 'production'
  const { build } = await import('vite')
  rmSync(stamp, { force: true })
  const { output } = await build({
    configFile: join(root, 'web', 'vite.config.ts'),
    logLevel: 'warn',
    build: { outDir: join(out, 'web') },
  })
  // The node sends `<name>.gz` to browsers in place of the file.
  for (const name of readdirSync(join(out, 'web'), { recursive: true })) {
    const path = join(out, 'web', name)
    if (/\.(js|css|svg|html)$/.test(name))
      writeFileSync(`${path}.gz`, gzipSync(readFileSync(path), { level: 9 }))
  }
  const folders = output
    .flatMap((chunk) => chunk.moduleIds ?? [])
    .map((id) => /^.*node_modules\/(?:@[^/]+\/)?[^/]+/.exec(id)?.[0])
    .filter((folder) => folder !== undefined)
  // With slashes also on Windows, like the inputs of esbuild.
  const inputs = [...new Set(folders)].map((folder) =>
    relative(root, join(folder, 'package.json')).replaceAll('\\', '/'),
  )
  inputs.sort()
  writeFileSync(stamp, JSON.stringify({ hash, inputs }))
  return inputs
}
