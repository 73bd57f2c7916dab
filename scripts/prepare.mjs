/**
 * npm's `prepare` script: patches the dependencies, and builds the program. It runs after `npm ci`,
 * before `npm pack`, and in the temporary clone of an installation from a git URL.
 */
import { execFileSync } from 'node:child_process'
import { existsSync, mkdirSync, realpathSync, unlinkSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'

const ROOT = realpathSync(fileURLToPath(new URL('..', import.meta.url)))
const { env } = process

const node = (...args) => execFileSync(process.execPath, args, { cwd: ROOT, stdio: 'inherit' })

/**
 * `npm install -g` of a git URL passes `--global` on to the `npm install` in its temporary clone.
 * That one installs no build tools, and replaces the package's folder with a link to the clone,
 * which is deleted afterwards. This function corrects both. Nothing else writes to that folder
 * meanwhile, because npm unpacks a package with `bundleDependencies` before its dependencies.
 */
function repairGlobalInstall() {
  const modules = process.platform === 'win32' ? 'node_modules' : 'lib/node_modules'
  const folder = join(env.npm_config_global_prefix, modules, 'dps-node')
  if (!existsSync(folder) || realpathSync(folder) !== ROOT) return
  unlinkSync(folder)
  mkdirSync(folder)
  const local = ['--global=false', '--location=project', '--prefix', ROOT]
  node(env.npm_execpath, 'ci', ...local, '--include=dev', '--include=optional', '--ignore-scripts')
}

// npm sets this variable in the temporary clone. `npm link` needs its link.
if (env._PACOTE_NO_PREPARE_) repairGlobalInstall()
node('node_modules/patch-package/index.js', '--error-on-fail', '--error-on-warn')
node('scripts/build.mjs', '--if-stale', '--whole')
