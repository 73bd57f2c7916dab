// @module-tag full
/**
 * The first hour of a household: a server without a screen, and browsers on another machine of its
 * network.
 */
import { existsSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { Locator, Page } from 'playwright-core'
import { expect, test } from 'vitest'
import { TestDevice } from '../support/devices.js'
import { canMakeHosts, Hosts } from '../support/hosts.js'
import { spawnCli, spawnNode } from '../support/processes.js'
import { scanScreen } from '../support/qr-codes.js'
import { S3Client } from '../support/s3-client.js'
import { hasServer, type S3Server, startMinio } from '../support/s3-servers.js'
import { cleanUp, eventually, PATIENCE_MS, tempDir } from '../support/temp.js'
import { barriers, browserOn, hasBrowser, openPage, row } from './browser.js'

const canRun = hasBrowser && canMakeHosts()

/** Runs the only command on the server, as on a terminal. Returns what it prints. */
async function startServer(hosts: Hosts, dataDir: string): Promise<string> {
  const child = spawnCli(['start', '--lan', '--no-mdns', '--data-dir', dataDir], {
    prefix: hosts.prefix(0),
    nodeFlags: ['--import', 'data:text/javascript,process.stdout.isTTY=true'],
  })
  let screen = ''
  for (const stream of [child.stdout!, child.stderr!]) {
    stream.setEncoding('utf8').on('data', (text) => (screen += text))
  }
  await eventually('it has started', () => screen.includes('is ready') || child.exitCode !== null)
  return screen
}

const button = (page: Page, name: string | RegExp) =>
  page.getByRole('button', { name, exact: true })

async function closeDialog(page: Page): Promise<void> {
  await page.getByRole('dialog').getByRole('button', { name: 'Close' }).click()
  // The dialog leaves the history of the browser a moment later, which would undo a click on a
  // link.
  await expect.poll(() => page.evaluate('!history.state?.overlays')).toBe(true)
}

async function expectNoBarriers(page: Page): Promise<void> {
  expect(await barriers(page)).toEqual([])
}

/** Follows a link at the side. A phone has some of them in a menu. */
async function go(page: Page, name: string): Promise<void> {
  const nav = page.getByRole('navigation', { name: 'Places' })
  await nav.waitFor()
  const link = nav.getByRole('link', { name, exact: true })
  if (await link.isVisible()) return link.click()
  await button(page, 'More').click()
  await page.getByRole('menuitem', { name }).click()
}

/** @param clicks lead to the browser's dialog for files */
async function upload(name: string, text: string, ...clicks: Locator[]): Promise<void> {
  const page = clicks[0]!.page()
  const chooser = page.waitForEvent('filechooser')
  for (const target of clicks) await target.click()
  await (await chooser).setFiles({ name, mimeType: 'text/plain', buffer: Buffer.from(text) })
  await row(page, name).waitFor()
}

async function share(page: Page, name: string): Promise<void> {
  await row(page, name).click({ button: 'right' })
  await page.getByRole('menuitem', { name: 'Share' }).click()
  await page.getByRole('button', { name: 'Create a link' }).click()
}

async function setUpBackup(page: Page, minio: S3Server): Promise<void> {
  const s3 = new S3Client(minio)
  await s3.send('PUT', '/family')
  const stored = async () => (await s3.send('GET', '/family?list-type=2')).text.includes('<Key>')
  const expectRefusal = async (sentence: RegExp) => {
    await button(page, 'Test storage').click()
    await page.getByRole('alert').filter({ hasText: sentence }).waitFor()
  }
  await page.getByRole('link', { name: 'Set up a backup' }).click()
  await page.getByLabel('In a folder on the server').check()
  // Not even root may write there.
  await page.getByLabel(/^Folder on/).fill('/sys/backup')
  await expectRefusal(/\/sys\/backup can't be used.*read and write access/)
  await page.getByLabel('In S3 storage').check()
  await page.getByLabel('Endpoint URL').fill(minio.endpoint)
  await page.getByLabel('Bucket, or').fill('family')
  await page.getByLabel('Access key').fill(minio.id)
  await page.getByLabel('Secret key').fill('not the secret')
  await expectRefusal(/denied access: .*Check the access key/)
  await expectNoBarriers(page)
  expect(await stored()).toBe(false)

  await page.getByLabel('Secret key').fill(minio.secret)
  await button(page, 'Test storage').click()
  const list = page.getByRole('list', { name: 'The 24 words' })
  await list.waitFor()
  const words = await list.getByRole('listitem').allInnerTexts()
  await expectNoBarriers(page)
  await button(page, 'I’ve written them down').click()
  await button(page, 'Start the backup').waitFor()
  for (const label of await page.getByText(/^Word \d+$/).all()) {
    await label.fill(words[Number((await label.innerText()).slice('Word '.length)) - 1]!)
  }
  await button(page, 'Start the backup').click()
  await page.getByRole('cell', { name: 'Complete' }).first().waitFor()
  await expectNoBarriers(page)
  // The refused attempts have left no vault.
  expect(await page.getByRole('region', { name: /^Vault / }).count()).toBe(1)
  expect(await stored()).toBe(true)
}

test.skipIf(!canRun || !hasServer('minio')).for(['desktop', 'phone'])(
  'after `start --lan`, a household needs no command on the server (%s)',
  async (size) => {
    const hosts = new Hosts(2, cleanUp)
    const dataDir = tempDir()
    const [screen, browser, minio] = await Promise.all([
      startServer(hosts, dataDir),
      browserOn(hosts.prefix(1)),
      startMinio({ host: hosts.control(0), prefix: hosts.prefix(0) }),
    ])
    const isPhone = size === 'phone'
    const open = async (url: string) => {
      const opened = await openPage(url, { browser, isPhone })
      opened.page.setDefaultTimeout(PATIENCE_MS)
      return opened
    }
    const origin = `https://${hosts.address(0)}:4180`
    const [, printed] = /^On your network (\S+)$/m.exec(screen) ?? []
    expect(printed, screen).toContain(`${origin}/#login=`)
    expect(readFileSync(join(dataDir, 'config.toml'), 'utf8')).toContain('\nlan = true')

    // The owner logs in and uploads.
    const { page, errors } = await open(isPhone ? scanScreen(screen, 'dark') : printed!)
    await upload('house.txt', 'a house', button(page, 'choose them'))
    await expectNoBarriers(page)

    // A guest opens a link.
    await share(page, 'house.txt')
    const link = await page.getByText(`${origin}/#share=`).innerText()
    await page.getByRole('img', { name: 'QR code' }).waitFor()
    await expectNoBarriers(page)
    await closeDialog(page)
    const { page: guest } = await open(link)
    await guest.getByText('a house').waitFor()
    await guest.close()

    // An invited person uploads.
    await go(page, 'Settings')
    await page.getByRole('link', { name: 'People' }).click()
    await page.getByLabel('Name').fill('mira')
    await button(page, 'Invite').click()
    const invitation = await page.getByText(`Open ${origin} and log in as mira`).innerText()
    await expectNoBarriers(page)
    await closeDialog(page)
    const { page: mira } = await open(origin)
    await mira.getByLabel('Name').fill('mira')
    await mira.getByLabel('Password').fill(invitation.split(' ').at(-1)!)
    await button(mira, 'Log in').click()
    await (isPhone ? row(mira, 'mira').tap() : row(mira, 'mira').dblclick())
    const uploadFiles = mira.getByRole('menuitem', { name: 'Upload files' })
    await upload('plan.txt', 'buy milk', button(mira, 'Add'), uploadFiles)
    await expectNoBarriers(mira)
    await mira.close()

    await page.getByRole('link', { name: 'Overview' }).click()
    await setUpBackup(page, minio)

    // A laptop brings a plan of its own.
    await page.getByRole('link', { name: /^(Back to the )?drive$/ }).click()
    await go(page, 'Devices')
    await button(page, 'Add a device').click()
    await page.getByLabel('Name').fill('laptop')
    await page.getByLabel('Belongs to').selectOption('Me (can access everyone’s folders)')
    await button(page, 'Show the command').click()
    const code = (await page.getByText('device join').innerText()).split(' ').at(-1)!
    await closeDialog(page)
    const folder = tempDir()
    const [plan, letters] = [join(folder, 'plan.txt'), join(folder, 'letters')]
    writeFileSync(plan, 'buy bread')
    mkdirSync(letters)
    for (let at = 0; at < 30; at++) writeFileSync(join(letters, `${at}.txt`), `letter ${at}`)
    const laptop = new TestDevice(tempDir(), { prefix: hosts.prefix(1) })
    await laptop.ok(['device', 'join', code])
    await laptop.ok(['sync', 'add', folder, '/mira'])
    await laptop.start()
    await page.getByRole('link', { name: '1 conflict' }).click()
    await button(page, 'Compare plan.txt').click()
    await page.getByText('buy bread').waitFor()
    await expectNoBarriers(page)
    const bread = page.getByRole('dialog').getByRole('region').filter({ hasText: 'buy bread' })
    await bread.getByRole('button', { name: 'Keep this one' }).click()
    await page.getByText('No conflicts').waitFor()
    const hasCopy = () => readdirSync(folder).some((name) => name.includes('conflict'))
    await eventually(
      'the laptop has only the chosen plan',
      () => !hasCopy() && readFileSync(plan, 'utf8') === 'buy bread',
    )

    // The laptop loses a folder, and asks before the drive does.
    await go(page, 'Devices')
    rmSync(letters, { recursive: true })
    await button(page, 'Review changes for laptop').click()
    await page.getByRole('heading', { name: 'Remove 30 files?' }).waitFor()
    await expectNoBarriers(page)
    await button(page, 'Keep the files').click()
    await eventually(
      'the letters are back',
      () => existsSync(letters) && readdirSync(letters).length === 30,
    )

    // The browser logs the refusals of the backup. It runs no service worker until it trusts the
    // certificate.
    const expected = /status of [45]\d\d|SSL certificate error occurred when fetching the script/
    expect(errors.filter((error) => !expected.test(error))).toEqual([])
  },
)

test.skipIf(!canRun)('the owner opens the drive from a dialog, and closes it again', async () => {
  const hosts = new Hosts(1, cleanUp)
  const prefix = hosts.prefix(0)
  const [node, browser] = await Promise.all([spawnNode({ prefix }), browserOn(prefix)])
  const { page } = await openPage((await node.ok(['web', '--print'])).stdout.trim(), { browser })
  const origin = `https://${hosts.address(0)}:${new URL(node.api).port}`
  const openIt = async () => {
    await button(page, 'Allow network access').click()
    await page.getByRole('img', { name: 'QR code' }).waitFor()
    await page.getByText(origin).first().waitFor()
    await closeDialog(page)
  }
  const closeIt = async () => {
    await button(page, 'Turn off').click()
    await button(page, 'Turn off network access').click()
    await button(page, 'Turn off').waitFor({ state: 'detached' })
  }
  await upload('house.txt', 'a house', button(page, 'choose them'))
  await share(page, 'house.txt')
  await openIt()
  await go(page, 'Devices')
  await button(page, 'Turn off').waitFor()
  await expectNoBarriers(page)
  await closeIt()

  await button(page, 'Add a device').click()
  await button(page, 'Show the QR code').click()
  await page.getByText('A phone can’t reach the drive yet').waitFor()
  await expectNoBarriers(page)
  expect((await node.ok(['device', 'ls', '--json'])).stdout).toBe('')
  await openIt()
  await button(page, 'Remove app').waitFor()
  await closeIt()

  await go(page, 'Settings')
  await page.getByRole('link', { name: 'People' }).click()
  await page.getByLabel('Name').fill('mira')
  await button(page, 'Invite').click()
  await openIt()
})
