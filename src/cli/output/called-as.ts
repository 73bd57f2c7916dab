/** Determines how the user invoked this program, so that hints can use the same command. */
import { existsSync, readFileSync } from 'node:fs'
import path from 'node:path'
import { shellWord } from '../../base/index.js'

export interface Launch {
  /** The script's absolute path, with symlinks unresolved (`process.argv[1]`). */
  script: string
  /**
   * The name of the single executable as the user typed it (`process.argv0`). Undefined when
   * running as a script.
   */
  typed?: string | undefined
  cwd: string
  env: Readonly<Record<string, string | undefined>>
}

const INSTALLED = /[\\/]node_modules[\\/]dps-node[\\/]bin[\\/]dps-node\.cjs$/

/** Returns the shell command that starts this program, for example `npx dps-node`. */
export function calledAs({ script, typed, cwd, env }: Launch): string {
  if (env.DPS_COMMAND) return env.DPS_COMMAND
  // npm adds the program to the PATH only for this process, so the user needs `npx`.
  if (isStartedByNpm(env)) return `npx ${npxPackage(script)}`
  const folders = (env.PATH ?? '').split(path.delimiter).filter((folder) => folder !== '')
  if (folders.some((folder) => path.resolve(cwd, folder) === path.dirname(script))) {
    return pathWord(path.basename(script))
  }
  if (typed !== undefined) return pathWord(typed)
  // Services, and the shim that npm installs on Windows, run the script directly from inside the
  // package.
  if (INSTALLED.test(script) && folders.some((each) => existsSync(path.join(each, 'dps-node')))) {
    return 'dps-node'
  }
  // Most shells set `_` to the program that they started, as it was typed.
  if (env._ !== undefined && path.resolve(cwd, env._) === script) return pathWord(env._)
  const relative = path.relative(cwd, script)
  // A service runs in the root folder but the user doesn't, so a relative path would be wrong
  // there.
  const isNear = !relative.startsWith('..') && cwd !== path.parse(cwd).root
  return `node ${pathWord(isNear ? relative : script)}`
}

/**
 * Returns what the user passed to `npx`. If that was a git URL or a tarball, the name would not do,
 * because `npx` would download and run whichever package has it in the registry.
 */
function npxPackage(script: string): string {
  const [cache] = /^.*[\\/]_npx[\\/][^\\/]+/.exec(script) ?? []
  const manifest = cache === undefined ? undefined : path.join(cache, 'package.json')
  if (manifest === undefined || !existsSync(manifest)) return 'dps-node'
  const source: string = JSON.parse(readFileSync(manifest, 'utf8')).dependencies?.['dps-node'] ?? ''
  if (source.startsWith('file:')) {
    const file = path.resolve(manifest, '..', source.slice('file:'.length))
    return /\.(tgz|tar\.gz)$/.test(file) ? pathWord(`file:${file}`) : 'dps-node'
  }
  if (!source.includes(':')) return 'dps-node'
  // npm 12 refuses URLs without this option, and earlier versions accept it.
  const option = /^https?:/.test(source) ? '--allow-remote=all' : '--allow-git=all'
  // Hints reach logs and other people, so they leave out a token or password in the URL.
  return `${option} ${pathWord(source.replace(/(?<=https?:\/\/)[^/]*@/, ''))}`
}

/**
 * Checks whether npm started this program directly, as with `npx dps-node` or `npm start`. Other
 * npm scripts that run this program don't count.
 */
export function isStartedByNpm(env: Launch['env']): boolean {
  const script = env.npm_lifecycle_script ?? ''
  return /^\W?dps-node\W?( |$)|bin\/dps-node\.cjs/.test(script)
}

/**
 * Checks whether a launch command, such as `npx dps-node` or a relative path, works only from the
 * current folder.
 */
export function needsFolder(program: string): boolean {
  return (
    program === 'npx dps-node' || /^["']?[\w.-][\w. -]*[/\\]/.test(program.replace(/^node /, ''))
  )
}

/** Quotes a path for the user's shell. Windows shells support only double quotes. */
function pathWord(file: string): string {
  if (path.sep === '/') return shellWord(file)
  return /^[\w.:\\-]+$/.test(file) ? file : `"${file}"`
}
