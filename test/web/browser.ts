/** A browser for tests: Debian's Chromium. */
import { execFileSync, spawnSync } from 'node:child_process'
import { existsSync, mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import axe, { type AxeResults } from 'axe-core'
import {
  type Browser,
  type CDPSession,
  chromium,
  type Dialog,
  type Locator,
  type Page,
} from 'playwright-core'
import { spawnNode, type TestNode } from '../support/processes.js'
import { cleanUp, tempDir } from '../support/temp.js'

export const CHROMIUM = '/usr/bin/chromium'

export const hasBrowser = existsSync(CHROMIUM)
if (!hasBrowser) {
  console.log(`notice: the tests of the web app are skipped, because ${CHROMIUM} is missing`)
}

/** Chromium reads only the last list of disabled features, so ours replaces that of Playwright. */
const DISABLED_FEATURES = [
  // Each window would render its address bar as a web page, which takes a second of CPU time.
  'InitialWebUI,PreloadTopChromeWebUI,WebUIReloadButton',
  'WebUIOmniboxAimPopup,WebUIOmniboxFullPopup,WebUIOmniboxPopup',
  // From Playwright's list.
  'AimEnabled,AvoidCorsURLLoaderRestartOnRedirect,AvoidUnnecessaryBeforeUnloadCheckSync',
  'DestroyProfileOnBrowserClose,HttpsFirstBalancedModeAutoEnable,HttpsUpgrades,LensOverlay',
  'MediaRouter,NetworkTimeServiceQuerying,OptimizationHints,PaintHolding,PreconnectToSearch',
  'SuppressFullscreenFromUnfocusedView,ThirdPartyStoragePartitioning',
]
const ARGS = ['--no-sandbox', `--disable-features=${DISABLED_FEATURES.join()}`]

let browser: Promise<Browser> | undefined

/**
 * Starts a browser on another host, until the test ends.
 *
 * @param prefix see `Hosts.prefix`
 * @param args more flags for Chromium
 */
export async function browserOn(prefix: readonly string[], args: string[] = []): Promise<Browser> {
  const executablePath = join(tempDir(), 'chromium')
  const script = `#!/bin/sh\nexec ${prefix.join(' ')} ${CHROMIUM} "$@"\n`
  writeFileSync(executablePath, script, { mode: 0o755 })
  const started = await chromium.launch({
    executablePath,
    args: [...ARGS, ...args, '--no-proxy-server'],
  })
  cleanUp(() => started.close())
  return started
}

export const hasCertutil = spawnSync('certutil', ['-h']).error === undefined

/** Returns the prefix for a browser that trusts the certificate authority in a PEM file. */
export function trusting(file: string): string[] {
  const home = tempDir()
  mkdirSync(join(home, '.pki/nssdb'), { recursive: true })
  const store = `sql:${join(home, '.pki/nssdb')}`
  execFileSync('certutil', ['-N', '--empty-password', '-d', store])
  execFileSync('certutil', ['-A', '-d', store, '-n', 'test', '-t', 'C,,', '-i', file])
  return ['env', `HOME=${home}`]
}

/** A page with its own cookies, which fails the test for every error that the app causes. */
export async function openPage(
  url: string,
  options: {
    width?: number
    height?: number
    isPhone?: boolean
    browser?: Browser
    ignoreHTTPSErrors?: boolean
  } = {},
) {
  if (options.browser === undefined)
    browser ??= chromium.launch({ executablePath: CHROMIUM, args: ARGS })
  const { isPhone = false, width = isPhone ? 390 : 1440, height = isPhone ? 844 : 900 } = options
  // Far from UTC, so that a confusion of time zones changes the day.
  const phone = isPhone && { hasTouch: true, isMobile: true, timezoneId: 'Pacific/Auckland' }
  const context = await (options.browser ?? (await browser!)).newContext({
    viewport: { width, height },
    ignoreHTTPSErrors: options.ignoreHTTPSErrors ?? false,
    ...phone,
  })
  cleanUp(() => context.close())
  const page = await context.newPage()
  const errors: string[] = []
  page.on('pageerror', (error) => errors.push(String(error)))
  page.on('console', (message) => {
    // Includes requests that the content security policy has blocked.
    if (message.type() === 'error') errors.push(message.text())
  })
  await page.goto(url).catch(async (error) => {
    if (!/ERR_CERT_AUTHORITY_INVALID/.test(error)) throw error
    // As `start --lan` says. Chromium shows another error if the certificate is for another
    // address.
    await page.getByRole('button', { name: 'Advanced' }).click()
    await page.getByRole('link', { name: /^(Proceed|Continue) to/ }).click()
  })
  return { page, errors }
}

/** A browser that is logged in to a node. By default, the node is a new one. */
export async function openDrive({ node, ...options }: OpenDriveOptions = {}) {
  const opened = node ?? (await spawnNode())
  const login = (await opened.ok(['web', '--print'])).stdout.trim()
  return { node: opened, ...(await openPage(login, options)) }
}

type OpenDriveOptions = Parameters<typeof openPage>[1] & { node?: TestNode }

/** Sends a request for a file to the node. This is quicker than to start a command. */
export function requestFile(node: TestNode, path: string, init: RequestInit = {}) {
  const headers = { authorization: `Bearer ${node.token}` }
  return fetch(`${node.api}/v1/files${encodeURI(path).replaceAll('?', '%3F')}`, {
    ...init,
    headers,
  })
}

/** Contents by path. */
export type Files = Record<string, string | Uint8Array>

/** Stores files in the drive. */
export async function putFiles(node: TestNode, files: Files): Promise<void> {
  for (const [path, content] of Object.entries(files)) {
    const body = new Blob([content as Uint8Array<ArrayBuffer>])
    const { ok, status } = await requestFile(node, path, { method: 'PUT', body })
    if (!ok) throw new Error(`${path}: ${status}`)
  }
}

export async function closeBrowser(): Promise<void> {
  await (await browser)?.close()
  browser = undefined
}

/** The row of an entry in the list. */
export function row(page: Page, name: string) {
  return page.getByRole('row', { name, exact: true })
}

/** Drops files and folders of this machine, as if they came from a file manager. */
export async function dropFiles(target: Locator, files: readonly string[]): Promise<void> {
  const page = target.page()
  const { x, y, width, height } = (await target.boundingBox())!
  const session = await page.context().newCDPSession(page)
  for (const type of ['dragEnter', 'dragOver', 'drop'] as const) {
    await session.send('Input.dispatchDragEvent', {
      type,
      x: x + width / 2,
      y: y + height - 5,
      data: { items: [], files: [...files], dragOperationsMask: 1 },
    })
  }
  await session.detach()
}

/** A limit holds until the session that has set it changes it. */
const networkSessions = new WeakMap<Page, CDPSession>()

/** @param uploadThroughput in bytes per second. -1: no limit */
export async function limitUploads(page: Page, uploadThroughput: number): Promise<void> {
  const session = networkSessions.get(page) ?? (await page.context().newCDPSession(page))
  networkSessions.set(page, session)
  const rest = { offline: false, latency: 0, downloadThroughput: -1 }
  await session.send('Network.emulateNetworkConditions', { ...rest, uploadThroughput })
}

/** Clicks through to the browser's picker, and chooses files of this machine, or one folder. */
export async function chooseFiles(paths: string | string[], ...clicks: Locator[]): Promise<void> {
  const chooser = clicks[0]!.page().waitForEvent('filechooser')
  for (const target of clicks) await target.click()
  await (await chooser).setFiles(paths)
}

/** Reloads the page. @returns whether the browser has asked first */
export async function reloadAsks(page: Page): Promise<boolean> {
  let hasAsked = false
  const accept = (dialog: Dialog) => {
    hasAsked = dialog.type() === 'beforeunload'
    void dialog.accept()
  }
  page.on('dialog', accept)
  await page.reload()
  page.off('dialog', accept)
  return hasAsked
}

/** The headers with which a request counts as the page's own, given its cookies. */
export async function pageHeaders(page: Page): Promise<Record<string, string>> {
  const key = await page.evaluate(() => localStorage.getItem('page-key'))
  return { origin: new URL(page.url()).origin, 'dps-page-key': key ?? '' }
}

/** Fills in the login form. */
export async function logIn(page: Page, name: string, password: string): Promise<void> {
  await page.getByLabel('Name').fill(name)
  await page.getByLabel('Password').fill(password)
  await page.getByRole('button', { name: 'Log in' }).click()
}

/** Opens one of the pages under Advanced, from any page of the settings. */
export async function openAdvanced(page: Page, name: string): Promise<void> {
  await page.getByRole('link', { name: 'Advanced' }).click()
  await page.getByRole('link', { name: new RegExp(`^${name}`) }).click()
}

/** Rules that axe finds broken on the page in either theme, each with the first element. */
export async function barriers(page: Page): Promise<string[]> {
  const found: string[] = []
  await page.evaluate(axe.source)
  for (const colorScheme of ['light', 'dark'] as const) {
    await page.emulateMedia({ colorScheme, reducedMotion: 'reduce' })
    const { violations } = await page.evaluate<AxeResults>('axe.run()')
    found.push(...violations.map(({ id, nodes }) => `${colorScheme} ${id}: ${nodes[0]?.html}`))
  }
  return found
}
