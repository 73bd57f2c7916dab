/** How soon the drive can be used in a browser that has never seen it. */
import { chromium } from 'playwright-core'
import { type BenchNode, median, ROUNDS, report, startNode } from './harness.js'

/** An address that logs a browser in, once. */
async function loginAddress(client: BenchNode['client']): Promise<string> {
  for await (const { url } of client.access.webLogin({})) return url
  throw new Error('no address')
}

/** The login, the app and the first listing, without anything in the browser's cache. */
async function firstVisit({ client }: BenchNode): Promise<void> {
  const browser = await chromium.launch({
    executablePath: '/usr/bin/chromium',
    args: ['--no-sandbox'],
  })
  const times: number[] = []
  const threadTimes: number[] = []
  for (let round = 0; round < ROUNDS; round++) {
    const login = await loginAddress(client)
    const context = await browser.newContext()
    const page = await context.newPage()
    const debug = await context.newCDPSession(page)
    await debug.send('Performance.enable', { timeDomain: 'threadTicks' })
    const startedAt = performance.now()
    await page.goto(login)
    await page.getByRole('row').first().waitFor()
    times.push(performance.now() - startedAt)
    const { metrics } = await debug.send('Performance.getMetrics')
    threadTimes.push(metrics.find(({ name }) => name === 'TaskDuration')!.value * 1000)
    await context.close()
  }
  await browser.close()
  const value = median(times)
  const unit = 'ms until the first listing, cold cache'
  report({
    bench: 'web-first-visit',
    unit,
    value,
    target: '<= 1000',
    reached: value <= 1000,
    // Other work on the machine hardly changes it.
    processorMsOfPage: median(threadTimes),
  })
}

export async function run(): Promise<void> {
  const node = await startNode()
  // Otherwise the app explains the first steps.
  await node.client.namespace.mkdir({ path: '/folder' })
  await firstVisit(node)
  await node.destroy()
}
