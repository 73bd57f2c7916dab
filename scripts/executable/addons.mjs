/**
 * The packages that contain the native addons of one system. The clone has only those of its own
 * system.
 */
import fs from 'node:fs'
import { installLocked } from './install.mjs'

const { packages } = JSON.parse(
  fs.readFileSync(new URL('../../package-lock.json', import.meta.url), 'utf8'),
)

/** Addons that are not published for a platform, and that the program doesn't load there. */
const NOT_NEEDED = { win32: ['@napi-rs/xattr'] }

/** Returns the names of the optional dependencies that hold a package's addon for the system. */
function addonPackagesOf(name, { platform, arch }) {
  const all = Object.keys(packages[`node_modules/${name}`].optionalDependencies ?? {})
  const fitting = all.filter((each) => {
    const { os, cpu, libc = ['glibc'] } = packages[`node_modules/${each}`] ?? {}
    return os?.includes(platform) && cpu?.includes(arch) && libc.includes('glibc')
  })
  if (all.length > 0 && fitting.length === 0 && !NOT_NEEDED[platform]?.includes(name)) {
    throw new Error(`package-lock.json has no addon of ${name} for ${platform}-${arch}`)
  }
  return fitting
}

/**
 * Installs the addons of the given packages for a system, as the clone's lock file pins them.
 *
 * @returns `paths`: the installed packages, like `node_modules/NAME`, relative to `folder`
 * @throws if an addon doesn't exist for that system, or can't be downloaded
 */
export function installAddons(names, system) {
  const addons = names.flatMap((name) => addonPackagesOf(name, system))
  const paths = addons.map((name) => `node_modules/${name}`)
  const versions = addons.map((name, at) => [name, packages[paths[at]].version])
  const lock = JSON.stringify({
    lockfileVersion: 3,
    packages: {
      '': { optionalDependencies: Object.fromEntries(versions) },
      ...Object.fromEntries(paths.map((path) => [path, packages[path]])),
    },
  })
  const { platform: os, arch: cpu } = system
  return { folder: installLocked({ name: 'addons', lock, os, cpu, required: paths }), paths }
}
