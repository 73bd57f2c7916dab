/** The `web` command, which opens the web app in a browser and logs the user in. */
import { spawn } from 'node:child_process'
import { randomUUID } from 'node:crypto'
import { rmSync, writeFileSync } from 'node:fs'
import { homedir } from 'node:os'
import { join } from 'node:path'
import { childController, delay } from '../../base/index.js'
import type { ApiClient } from '../../client/index.js'
import type { CliCommand, CommandContext } from '../api/context.js'
import { newDeviceLogin } from '../device/web-access.js'
import { usageError } from '../output/errors.js'
import { remoteAccessLines } from './remote-access.js'

/**
 * How long to wait for the browser to use the login link. A browser can take this long to start on
 * a busy machine.
 */
const OPEN_MS = 20_000

/**
 * Implements `web`: creates a single-use login link, and opens it in a browser or prints it.
 * `--lan` and `--no-lan` turn access from the local network on and off. On a device, the link leads
 * to the device's own listener.
 */
export const web: CliCommand = async (context, _args, options) => {
  const { lan, print = false } = options as { lan?: boolean; print?: boolean }
  const { isDevice } = context
  if (isDevice && lan !== undefined) {
    throw usageError(
      `--${lan ? '' : 'no-'}lan requires a node; a device serves the web app only to this computer`,
      "run this command on one of the drive's machines, or use the web app here with: dps-node web",
    )
  }
  const { client } = await context.running()
  const { signal } = context
  const address = await (lan === undefined
    ? client.access.showAddress({}, { signal })
    : client.access.setLan({ isOn: lan }, { signal }))
  if (lan === false) {
    if (context.json) context.value({ event: 'closed' })
    else context.line('the drive is now closed to the local network')
    return
  }
  const call = childController(signal)
  try {
    const login = () =>
      isDevice ? newDeviceLogin(context, call.signal) : newLogin(client, call.signal)
    const { url: own, expires, used } = await login()
    const url = lan ? `${address.url}/${new URL(own).hash}` : own
    if (context.json) {
      context.value({ url, expires })
    } else if (print) {
      context.line(url)
    } else if (lan || !hasDesktop(context)) {
      if (!lan) context.line(url)
      if (isDevice) {
        context.note('note: this link works only on this computer')
      } else if (
        address.url === '' ||
        (!lan && address.isPublicUrl && !url.startsWith(address.url))
      ) {
        context.note(
          'note: this link works only on this machine; for other devices, run: dps-node web --lan',
        )
      } else if (lan || !address.isPublicUrl) {
        const hash = async () => new URL((await login()).url).hash
        for (const line of await remoteAccessLines(context, address, hash)) context.line(line)
      }
    } else if (!(await openBrowser(context, url, used()))) {
      context.note("note: the web app didn't open in a browser. Open this link yourself:")
      context.line(url)
    }
  } finally {
    // Cancel the streaming calls. The login links remain valid.
    call.abort()
    call.dispose()
  }
}

async function newLogin({ access }: Pick<ApiClient, 'access'>, signal: AbortSignal) {
  const events = access.webLogin({}, { signal })[Symbol.asyncIterator]()
  const { url, expires } = (await events.next()).value!
  return { url, expires, used: () => events.next() }
}

/** Checks whether a graphical desktop is available for opening a browser. */
function hasDesktop({ io: { env } }: CommandContext): boolean {
  if (process.platform !== 'linux') return true
  return Boolean(env.DISPLAY || env.WAYLAND_DISPLAY)
}

const OPENERS: Partial<Record<NodeJS.Platform, readonly string[]>> = {
  darwin: ['open'],
  win32: ['cmd', '/c', 'start', ''],
}

/**
 * Opens a login link in the default browser, and resolves to true if the browser used it.
 *
 * The browser is given a file that redirects to the link, because other users of this machine can
 * read a process's arguments. The file is placed in the home directory, because browsers installed
 * as snaps can't read hidden folders or `/tmp`.
 */
async function openBrowser(
  { signal, io: { env } }: CommandContext,
  url: string,
  used: Promise<unknown>,
): Promise<boolean> {
  const path = join(env.HOME || homedir(), `dps-node-login-${randomUUID()}.html`)
  writeFileSync(path, redirectTo(url), { mode: 0o600, flag: 'wx' })
  try {
    const [command = '', ...args] = OPENERS[process.platform] ?? ['xdg-open']
    const opener = spawn(command, [...args, path], { env, stdio: 'ignore', detached: true })
    opener.unref()
    const failed = new Promise((resolve) => {
      opener.once('error', resolve)
      opener.once('exit', (code) => code !== 0 && resolve(code))
    })
    const isUsed = used.then(() => true)
    const isOver = Promise.race([failed, delay(OPEN_MS, { signal })]).then(() => false)
    return await Promise.race([isUsed, isOver])
  } finally {
    rmSync(path, { force: true })
  }
}

function redirectTo(url: string): string {
  return `<!doctype html><meta charset="utf-8"><title>dps-node</title><meta http-equiv="refresh" content="0;url=${url}">\n`
}
