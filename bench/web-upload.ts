/** Uploads a folder with the web app, in Debian's Chromium. */
import fs from 'node:fs'
import { chromium } from 'playwright-core'
import { seconds, tempPath } from './harness.js'

const CHROMIUM = '/usr/bin/chromium'
const START_MS = 20_000
const TIMEOUT_MS = 600_000

export const hasChromium = fs.existsSync(CHROMIUM)

/**
 * Logs in, and uploads a folder into the root of the drive.
 *
 * @param login the output of `dps-node web --print`
 * @param prefix the words with which the browser's command line must begin
 * @returns the seconds from choosing the folder until the app reports that all files are uploaded
 */
export async function uploadInBrowser(
  login: string,
  folder: string,
  prefix: readonly string[] = [],
): Promise<number> {
  const executablePath = tempPath('chromium')
  const script = `#!/bin/sh\nexec ${prefix.join(' ')} ${CHROMIUM} "$@"\n`
  fs.writeFileSync(executablePath, script, { mode: 0o755 })
  const args = ['--disable-gpu', '--no-proxy-server', '--ignore-certificate-errors']
  const browser = await chromium.launch({ executablePath, args })
  try {
    const page = await browser.newPage()
    page.setDefaultTimeout(TIMEOUT_MS)
    await page.goto(/http\S+#login=\S+/.exec(login)![0])
    const input = page.locator('input[webkitdirectory]').first()
    await input.waitFor({ state: 'attached', timeout: START_MS }).catch(async (cause) => {
      throw new Error(`the web app offers no upload: ${await page.innerText('body')}`, { cause })
    })
    // Lets the app and the browser finish starting.
    await page.waitForTimeout(2000)
    const body = await page.$('body')
    return await seconds(async () => {
      await input.setInputFiles(folder)
      // A locator would check only twice a second.
      const outcome = await page.waitForFunction(
        (element) =>
          /Only .* uploaded|were not created|files? uploaded/.exec(element!.textContent!)?.[0],
        body,
        { polling: 50 },
      )
      const text = String(await outcome.jsonValue())
      if (!text.startsWith('file')) throw new Error(`the web app reports: ${text}`)
    })
  } finally {
    await browser.close()
  }
}
