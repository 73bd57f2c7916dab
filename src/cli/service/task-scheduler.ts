/**
 * The service on Windows: a task of the Task Scheduler, which starts when its user logs in. Unlike the other services it
 * records no `PATH`, because a task gets the one that installers maintain in the user's registry.
 */

import { homedir, userInfo } from 'node:os'
import { join } from 'node:path'
import { asNodeFlags, windowsWord } from '../../base/index.js'
import { LOG_BYTES_MAX, LOG_FILE_VARIABLE } from '../output/log-rotation.js'
import {
  type ManagerInit,
  ManagerProgram,
  type ServiceManager,
  setFile,
  xmlText,
} from './manager.js'

export class TaskScheduler implements ServiceManager {
  readonly path: string
  readonly logCommand: string
  readonly #init: ManagerInit
  readonly #schtasks: ManagerProgram
  readonly #keeperPath: string
  readonly #logPath: string
  /** With its domain. */
  readonly #user: string
  /** The tasks of all users share one list of names. */
  readonly #name: string

  constructor(init: ManagerInit) {
    const { env } = init
    // Not in `dps-node` beside it, which is a cache.
    const folder = join(env.LOCALAPPDATA || join(homedir(), 'AppData', 'Local'), 'dps-node-service')
    const user = env.USERNAME || userInfo().username
    this.#init = init
    this.path = join(folder, 'task.xml')
    this.#keeperPath = join(folder, 'keeper.cjs')
    this.#logPath = join(folder, 'dps-node.log')
    this.logCommand = `type ${windowsWord(this.#logPath)}`
    this.#user = env.USERDOMAIN ? `${env.USERDOMAIN}\\${user}` : user
    this.#name = `dps-node-${user.replace(/[^\p{L}\p{N}_-]/gu, '_')}`
    this.#schtasks = new ManagerProgram(['schtasks'], env)
  }

  problem(): Promise<string | undefined> {
    return this.#schtasks.problem('the Task Scheduler', '/?')
  }

  isInstalled(): Promise<boolean> {
    return this.#schtasks.succeeds('/Query', '/TN', this.#name)
  }

  /** `schtasks` prints the state only in the language of the user. */
  isRunning(): Promise<boolean> {
    const powershell = ['powershell', '-NoProfile', '-NonInteractive', '-Command']
    const test = `if ((Get-ScheduledTask -TaskName '${this.#name}').State -ne 'Running') { exit 3 }`
    return new ManagerProgram(powershell, this.#init.env).succeeds(test)
  }

  async install(command: readonly string[]): Promise<string[]> {
    await this.#end()
    await setFile(this.#keeperPath, keeperText(command, this.#logPath))
    const task = taskText(this.#user, [command[0]!, ...asNodeFlags(), this.#keeperPath])
    // `schtasks` expects UTF-16 with a byte order mark.
    await setFile(this.path, Buffer.from(`\ufeff${task}`, 'utf16le'))
    await this.#schtasks.must(['/Create', '/TN', this.#name, '/XML', this.path, '/F'])
    await this.#schtasks.must(['/Run', '/TN', this.#name])
    return ['note: it starts when you log in']
  }

  async remove(): Promise<void> {
    await this.#end()
    await this.#schtasks.must(['/Delete', '/TN', this.#name, '/F'])
    for (const path of [this.path, this.#keeperPath]) await setFile(path, undefined)
  }

  /** `/End` kills the process, so it is asked first. */
  async #end(): Promise<void> {
    if (!(await this.isRunning())) return
    await this.#init.stop()
    await this.#schtasks.run('/End', '/TN', this.#name)
  }
}

/**
 * A task has no log, and isn't restarted when its program fails. This script does both, as systemd would: no restart after
 * `dps-node stop`, nor after exit code 2, because invalid settings stay invalid.
 */
function keeperText([program, ...args]: readonly string[], logPath: string): string {
  return `// Written by: dps-node service install
const { spawn } = require('node:child_process')
const fs = require('node:fs')
const path = ${JSON.stringify(logPath)}
function run() {
  // The program does this too, but may fail before it gets there.
  try {
    if (fs.statSync(path).size >= ${LOG_BYTES_MAX}) fs.renameSync(path, path + '.1')
  } catch {}
  const log = fs.openSync(path, 'a')
  const env = { ...process.env, ${LOG_FILE_VARIABLE}: path }
  const options = { env, stdio: ['ignore', log, log], windowsHide: true }
  spawn(${JSON.stringify(program)}, ${JSON.stringify(args)}, options).on('exit', (code) => {
    if (code !== 0 && code !== 2) setTimeout(run, 5000)
  })
  fs.closeSync(log)
}
run()
`
}

/**
 * By default, a task doesn't run on a battery, ends after three days, and has a low priority for the disk.
 * `conhost --headless` gives the program a console without a window.
 *
 * @param paths of the program and its script. No path of Windows contains a quote
 */
function taskText(user: string, paths: readonly string[]): string {
  const userId = `<UserId>${xmlText(user)}</UserId>`
  const quoted = paths.map((path) => `"${path}"`).join(' ')
  return `<?xml version="1.0" encoding="UTF-16"?>
<Task version="1.2" xmlns="http://schemas.microsoft.com/windows/2004/02/mit/task">
  <RegistrationInfo><Description>dps-node, peer-to-peer storage</Description></RegistrationInfo>
  <Triggers><LogonTrigger><Enabled>true</Enabled>${userId}</LogonTrigger></Triggers>
  <Principals>
    <Principal id="Author">${userId}<LogonType>InteractiveToken</LogonType><RunLevel>LeastPrivilege</RunLevel></Principal>
  </Principals>
  <Settings>
    <MultipleInstancesPolicy>IgnoreNew</MultipleInstancesPolicy>
    <DisallowStartIfOnBatteries>false</DisallowStartIfOnBatteries>
    <StopIfGoingOnBatteries>false</StopIfGoingOnBatteries>
    <ExecutionTimeLimit>PT0S</ExecutionTimeLimit>
    <Priority>5</Priority>
  </Settings>
  <Actions Context="Author">
    <Exec>
      <Command>%SystemRoot%\\System32\\conhost.exe</Command>
      <Arguments>--headless ${xmlText(quoted)}</Arguments>
    </Exec>
  </Actions>
</Task>
`
}
