/** `web` opens the web app in a browser, logged in. */
import { spawn } from 'node:child_process'
import { randomUUID } from 'node:crypto'
import { rmSync, writeFileSync } from 'node:fs'
import { homedir } from 'node:os'
import { join } from 'node:path'
import { childController, delay } from '../../base/index.js'
import type { ApiClient } from '../../client/index.js'
import type { CliCommand, CommandContext } from '../api/context.js'
import { linesForOthers } from './for-others.js'

/** A browser that starts on a busy machine needs this long. */
const OPEN_MS = 20_000

export const web: CliCommand = async (context, _args, options) => {
  context.refuseDevice('web')
  const { lan, print = false } = options as { lan?: boolean; print?: boolean }
  const { client } = await context.running()
  const { signal } = context
  const address = await (lan === undefined
    ? client.access.showAddress({}, { signal })
    : client.access.setLan({ isOn: lan }, { signal }))
  if (lan === false) {
    if (context.json) context.value({ event: 'closed' })
    else context.line('the drive is closed to the local network')
    return
  }
  const call = childController(signal)
  try {
    const login = () => newLogin(client, call.signal)
    const { url: own, expires, used } = await login()
    const url = lan ? `${address.url}/${new URL(own).hash}` : own
    if (context.json) {
      context.value({ url, expires })
    } else if (print) {
      context.line(url)
    } else if (lan || !hasDesktop(context)) {
      if (!lan) context.line(url)
      if (address.url === '') {
        context.note('note: it works only on this machine; for others, use: dps-node web --lan')
      } else if (lan || !address.isPublicUrl) {
        const hash = async () => new URL((await login()).url).hash
        for (const line of await linesForOthers(context, address, hash)) context.line(line)
      }
    } else if (!(await openBrowser(context, url, used()))) {
      context.note('note: no browser has opened the web app. Open this address:')
      context.line(url)
    }
  } finally {
    // Ends the calls. The logins stay valid.
    call.abort()
    call.dispose()
  }
}

async function newLogin({ access }: Pick<ApiClient, 'access'>, signal: AbortSignal) {
  const events = access.webLogin({}, { signal })[Symbol.asyncIterator]()
  const { url, expires } = (await events.next()).value!
  return { url, expires, used: () => events.next() }
}

/** Whether a browser can open a window here. */
function hasDesktop({ io: { env } }: CommandContext): boolean {
  if (process.platform !== 'linux') return true
  return Boolean(env.DISPLAY || env.WAYLAND_DISPLAY)
}

const OPENERS: Partial<Record<NodeJS.Platform, readonly string[]>> = {
  darwin: ['open'],
  win32: ['cmd', '/c', 'start', ''],
}

/**
 * Resolves to whether a browser has used the login.
 *
 * The browser gets a file that leads to the address, because other users of this machine can read
 * the arguments of a program. The file is in the home directory, because browsers that are
 * installed as a snap can read neither hidden folders nor `/tmp`.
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
