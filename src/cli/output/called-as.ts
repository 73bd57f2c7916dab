/** Finds out how the user has called this program, so that hints can use the same words. */
import { existsSync } from 'node:fs'
import path from 'node:path'
import { shellWord } from '../../base/index.js'

export interface Launch {
  /** Absolute path of the script, with its symbolic links: `process.argv[1]`. */
  script: string
  /** For the single executable: its name as it was typed, `process.argv0`. */
  typed?: string | undefined
  cwd: string
  env: Readonly<Record<string, string | undefined>>
}

const INSTALLED = /[\\/]node_modules[\\/]dps-node[\\/]bin[\\/]dps-node\.cjs$/

/** Returns the words that start this program in a shell, for example `npx dps-node`. */
export function calledAs({ script, typed, cwd, env }: Launch): string {
  if (env.DPS_COMMAND) return env.DPS_COMMAND
  // npm extends the PATH, but only for this process.
  if (isStartedByNpm(env)) return 'npx dps-node'
  const folders = (env.PATH ?? '').split(path.delimiter).filter((folder) => folder !== '')
  if (folders.some((folder) => path.resolve(cwd, folder) === path.dirname(script))) {
    return pathWord(path.basename(script))
  }
  if (typed !== undefined) return pathWord(typed)
  // A service, and the command that npm installs on Windows, start the script inside the package.
  if (INSTALLED.test(script) && folders.some((each) => existsSync(path.join(each, 'dps-node')))) {
    return 'dps-node'
  }
  // Most shells put the program that they start into `_`, as it was typed.
  if (env._ !== undefined && path.resolve(cwd, env._) === script) return pathWord(env._)
  const relative = path.relative(cwd, script)
  // A service runs in the root folder, and its user doesn't.
  const isNear = !relative.startsWith('..') && cwd !== path.parse(cwd).root
  return `node ${pathWord(isNear ? relative : script)}`
}

/** True for `npx dps-node` and `npm start`, but not for other scripts of npm that run this program. */
export function isStartedByNpm(env: Launch['env']): boolean {
  const script = env.npm_lifecycle_script ?? ''
  return /^\W?dps-node\W?( |$)|bin\/dps-node\.cjs/.test(script)
}

/** Whether the words work only in the current folder. */
export function needsFolder(program: string): boolean {
  return (
    program.startsWith('npx ') || /^["']?[\w.-][\w. -]*[/\\]/.test(program.replace(/^node /, ''))
  )
}

/** The shells of Windows know only double quotes. */
function pathWord(file: string): string {
  if (path.sep === '/') return shellWord(file)
  return /^[\w.:\\-]+$/.test(file) ? file : `"${file}"`
}
