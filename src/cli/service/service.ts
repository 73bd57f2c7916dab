/** `service install`, `service remove`: a systemd unit that runs the node at every start of the machine. */
import { spawn } from 'node:child_process'
import { mkdir, realpath, rm, writeFile } from 'node:fs/promises'
import { homedir, userInfo } from 'node:os'
import { dirname, join } from 'node:path'
import { DpsError, delay } from '../../base/index.js'
import { type CliCommand, type CommandContext, dataDirFlag } from '../api/context.js'
import { findRunningNode, type RunningNode } from '../api/node-process.js'
import { tilde } from '../output/errors.js'
import { type UnitInit, unitText } from './service-unit.js'

const UNIT = 'dps-node.service'
const READY_TIMEOUT_MS = 30_000
const POLL_MS = 100

export const serviceInstall: CliCommand = async (context, _args, options) => {
  const service = await Service.open(context, options.system === true)
  const { dataDir } = context.settings
  const program = await installedProgram()
  // For the node of another user, only the service manager knows the state.
  const isOwn = !service.system || service.user === userInfo().username
  if (isOwn && !(await service.isActive()) && (await findRunningNode(dataDir)) !== undefined) {
    throw new DpsError('FAILED_PRECONDITION', `a node is running on ${tilde(dataDir)} already`, {
      exitCode: 11,
      hint: 'stop it, then install the service: dps-node stop',
    })
  }
  await service.install({
    command: [process.execPath, program, 'start', ...dataDirArguments(dataDir)],
    ...(service.system && { user: service.user }),
  })
  const found = isOwn ? await untilReady(context) : undefined
  if (context.json) {
    context.value({ event: 'installed', unit: service.path, api: found?.url ?? null })
    return
  }
  context.line(`installed ${tilde(service.path)}`)
  if (found !== undefined) context.line(`API        ${found.url}`)
  else if (isOwn) context.note(`warning: the node is not ready yet; see: ${service.logCommand}`)
  if (service.system && service.user === 'root') {
    context.note(
      'warning: the node runs as root; run this command with sudo as another user instead',
    )
  }
  if (!service.system && !(await service.startsWithoutLogin())) {
    context.note(
      'note: it starts when you log in; to start it with the machine: sudo loginctl enable-linger $USER',
    )
  }
  context.note(`note: its log shows with: ${service.logCommand}`)
}

export const serviceRemove: CliCommand = async (context, _args, options) => {
  const service = await Service.open(context, options.system === true)
  await service.remove()
  if (context.json) context.value({ event: 'removed', unit: service.path })
  else context.line(`removed ${tilde(service.path)}; the data stays`)
}

/** The unit of one user, or of the whole machine. */
class Service {
  readonly system: boolean
  readonly path: string
  /** The user that the node runs as. */
  readonly user: string
  readonly logCommand: string
  readonly #context: CommandContext

  private constructor(context: CommandContext, system: boolean) {
    const { env } = context.io
    const home = env.XDG_CONFIG_HOME || join(env.HOME || homedir(), '.config')
    this.#context = context
    this.system = system
    this.path = join(system ? '/etc/systemd/system' : join(home, 'systemd', 'user'), UNIT)
    // With sudo, the node runs as the user who called it, not as root.
    this.user = env.SUDO_USER || userInfo().username
    this.logCommand = `journalctl ${system ? '' : '--user '}-u dps-node`
  }

  /** @throws UNIMPLEMENTED if systemd doesn't answer */
  static async open(context: CommandContext, system: boolean): Promise<Service> {
    const service = new Service(context, system)
    const { code, output } = await service.#systemctl('show', '--property=Version')
    if (code === 0) return service
    const why = output.trim().split('\n')[0] ?? ''
    const what = 'services need systemd, which does not answer here'
    throw new DpsError('UNIMPLEMENTED', why === '' ? what : `${what}: ${why}`, {
      hint: `run this at the start of the machine: dps-node start${dataDirFlag(context.settings.dataDir)}`,
    })
  }

  async install(init: UnitInit): Promise<void> {
    try {
      await mkdir(dirname(this.path), { recursive: true })
      await writeFile(this.path, unitText(init))
    } catch (error) {
      throw this.#explain(error)
    }
    await this.#must('daemon-reload')
    await this.#must('enable', UNIT)
    // A restart also applies the new unit to a node that is already running.
    await this.#must('restart', UNIT)
  }

  async remove(): Promise<void> {
    const { code } = await this.#systemctl('cat', UNIT)
    if (code !== 0) {
      throw new DpsError('NOT_FOUND', `no service is installed at ${tilde(this.path)}`, {
        hint: this.system
          ? 'services of a user are removed with: dps-node service remove'
          : 'services of the whole machine are removed with: sudo dps-node service remove --system',
      })
    }
    await this.#must('disable', '--now', UNIT)
    await rm(this.path, { force: true }).catch((error) => {
      throw this.#explain(error)
    })
    await this.#must('daemon-reload')
  }

  async isActive(): Promise<boolean> {
    return (await this.#systemctl('is-active', UNIT)).code === 0
  }

  /** Lets the user's services run without a login. Returns false if that is not allowed. */
  async startsWithoutLogin(): Promise<boolean> {
    return (await this.#run('loginctl', ['enable-linger'])).code === 0
  }

  async #must(...args: string[]): Promise<void> {
    const { code, output } = await this.#systemctl(...args)
    if (code === 0) return
    throw new DpsError('INTERNAL', `systemctl ${args.join(' ')} failed: ${output.trim()}`, {
      exitCode: 1,
      hint: `see: ${this.logCommand}`,
    })
  }

  #systemctl(...args: string[]) {
    return this.#run('systemctl', this.system ? args : ['--user', ...args])
  }

  #run(command: string, args: readonly string[]): Promise<{ code: number; output: string }> {
    return new Promise((resolve, reject) => {
      const { env } = this.#context.io
      const child = spawn(command, args, { env, stdio: ['ignore', 'pipe', 'pipe'] })
      let output = ''
      for (const stream of [child.stdout, child.stderr]) {
        stream.on('data', (text) => {
          output += text
        })
      }
      child.once('error', (error: NodeJS.ErrnoException) => {
        if (error.code === 'ENOENT') resolve({ code: 127, output: '' })
        else reject(error)
      })
      child.once('close', (code) => resolve({ code: code ?? 1, output }))
    })
  }

  #explain(error: unknown): unknown {
    const { code } = error as NodeJS.ErrnoException
    if (code !== 'EACCES' && code !== 'EPERM') return error
    return new DpsError('PERMISSION_DENIED', `${this.path} can't be written`, {
      cause: error,
      hint: 'a service of the whole machine needs root: run the same command with sudo',
    })
  }
}

/** @throws FAILED_PRECONDITION when this program lies in npx's cache, which npm may empty */
async function installedProgram(): Promise<string> {
  const program = await realpath(process.argv[1]!)
  if (!/[\\/]_npx[\\/]/.test(program)) return program
  throw new DpsError('FAILED_PRECONDITION', 'npx keeps this program only for a while', {
    hint: 'install its package with npm install -g, then repeat the command without npx',
  })
}

/** Empty for `~/.dps`, so that the node uses the home directory of the user it runs as. */
function dataDirArguments(dataDir: string): string[] {
  return dataDirFlag(dataDir) === '' ? [] : ['--data-dir', dataDir]
}

async function untilReady({ settings, signal }: CommandContext): Promise<RunningNode | undefined> {
  const deadline = performance.now() + READY_TIMEOUT_MS
  for (;;) {
    const found = await findRunningNode(settings.dataDir)
    if (found !== undefined || performance.now() > deadline) return found
    await delay(POLL_MS, { signal })
  }
}
