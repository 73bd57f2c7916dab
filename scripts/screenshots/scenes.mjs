/** The pages that `npm run screenshots` shows, each with the steps that lead to it. */

const HOUSE = '#/Projects/Harbour%20house'

const row = (page, name) => page.locator('.row', { hasText: name }).first()

async function open(page, address, name) {
  await page.evaluate((to) => {
    location.hash = to
  }, address)
  await row(page, name).waitFor()
}

async function openSystem(page, name) {
  await page.evaluate((to) => {
    location.hash = to
  }, `#system${name}`)
}

async function preview(page, name) {
  await open(page, HOUSE, name)
  await row(page, name).click()
  await page.keyboard.press('Space')
  await page.getByRole('dialog').waitFor()
}

/** Slows the connection down, so that uploads are seen on their way. */
async function limitUploads(page, bytesPerSecond) {
  const session = await page.context().newCDPSession(page)
  await session.send('Network.emulateNetworkConditions', {
    offline: false,
    latency: 0,
    downloadThroughput: -1,
    uploadThroughput: bytesPerSecond,
  })
}

/** The blocks were made within seconds. For the picture, their times are spread over two weeks. */
async function spreadBlocks(page) {
  const DAY_MS = 86_400_000
  await page.route(/HistoryService.ListBlocks/, async (route) => {
    const answer = await route.fetch()
    const bytes = await answer.body()
    const size = bytes.readUInt32BE(1)
    const { blocks } = JSON.parse(bytes.subarray(5, 5 + size).toString())
    for (const [index, block] of blocks.entries()) {
      block.time = new Date(Date.now() - (index * 2.3 + 0.2) * DAY_MS).toISOString()
    }
    const text = Buffer.from(JSON.stringify({ blocks }))
    const header = Buffer.alloc(5)
    header.writeUInt32BE(text.length, 1)
    await route.fulfill({
      response: answer,
      body: Buffer.concat([header, text, bytes.subarray(5 + size)]),
    })
  })
}

export const SCENES = [
  { name: 'logged-out', isLoggedOut: true, show: (page) => page.getByRole('heading').waitFor() },
  {
    name: 'first-run',
    isEmpty: true,
    show: (page) => page.getByText('Drop files').first().waitFor(),
  },
  {
    name: 'drive',
    show: async (page) => {
      await open(page, HOUSE, 'Drawings')
      await row(page, 'Site meeting').click()
      await page.locator('.markdown, .sub.on').first().waitFor()
    },
  },
  {
    // docs/images/drive.png and drive-dark.png
    name: 'readme',
    sizes: { '': { viewport: { width: 1360, height: 720 }, deviceScaleFactor: 1.5 } },
    show: async (page) => {
      await open(page, HOUSE, 'Drawings')
      await page.getByRole('button', { name: 'Not now' }).click()
      await row(page, 'Site meeting').click()
      await page.getByRole('heading', { name: 'Stored on' }).waitFor()
      await page.locator('.markdown').waitFor()
    },
  },
  {
    name: 'menu',
    show: async (page) => {
      await open(page, HOUSE, 'Drawings')
      await row(page, 'Budget 2026.ods').click({ button: 'right' })
      await page.getByRole('menu').waitFor()
    },
  },
  {
    name: 'details',
    show: async (page, { isWide }) => {
      await open(page, HOUSE, 'Drawings')
      await row(page, 'View from').click()
      if (!isWide) await page.keyboard.press('Control+i')
      await page.getByRole('heading', { name: 'Stored on' }).waitFor()
    },
  },
  {
    name: 'grid',
    show: async (page) => {
      await open(page, `${HOUSE}/Photos%20of%20the%20site`, 'Site 1.jpg')
      await page.getByRole('button', { name: 'Grid' }).click()
      await page.locator('.tile').nth(1).click()
      await page
        .locator('.tile')
        .nth(2)
        .click({ modifiers: ['Control'] })
    },
  },
  {
    name: 'recent',
    show: async (page) => {
      await open(page, '#recent', 'Timber list.csv')
      await page.getByRole('heading', { name: 'Recent', level: 1 }).waitFor()
    },
  },
  {
    name: 'starred',
    show: async (page, { isWide }) => {
      await open(page, HOUSE, 'Drawings')
      // The drive stores the stars, so they are added only for the first size.
      for (const name of isWide ? ['Drawings', 'Site meeting'] : []) {
        await row(page, name).click({ button: 'right' })
        await page.getByRole('menuitem', { name: 'Add to Starred' }).click()
      }
      await open(page, '#starred', 'Drawings')
    },
  },
  {
    name: 'history',
    show: async (page) => {
      await spreadBlocks(page)
      await page.evaluate(() => {
        location.hash = '#history/Projects/Harbour%20house'
      })
      await page.getByRole('slider').press('ArrowLeft')
      await page.getByRole('slider').press('ArrowLeft')
      await page.evaluate(() => document.activeElement.blur())
      await page.getByText('Since then').waitFor()
    },
  },
  {
    name: 'keys',
    show: async (page) => {
      await open(page, HOUSE, 'Drawings')
      await page.keyboard.press('?')
      await page.getByRole('dialog').waitFor()
    },
  },
  {
    name: 'trash',
    show: async (page, { isWide }) => {
      // The other pictures find it there.
      if (isWide) {
        await open(page, '#/Projects/Kitchen', 'Ideas.txt')
        await row(page, 'Ideas.txt').click()
        await page.keyboard.press('Delete')
        await page.getByRole('button', { name: 'Undo' }).waitFor()
      }
      await page.evaluate(() => {
        location.hash = '#trash'
      })
      await page.getByRole('button', { name: 'Restore' }).first().waitFor()
      await page.evaluate(() => document.activeElement?.blur())
    },
  },
  { name: 'photo', show: (page) => preview(page, 'View from the water.jpg') },
  { name: 'markdown', show: (page) => preview(page, 'Site meeting') },
  {
    name: 'transfers',
    show: async (page) => {
      await open(page, HOUSE, 'Drawings')
      await limitUploads(page, 40_000)
      const file = (name, size) => ({ name, mimeType: '', buffer: Buffer.alloc(size, name) })
      await page
        .getByTestId('files')
        .setInputFiles([
          file('Walkthrough ground floor.mp4', 1_900_000),
          file('Scans 1974 to 1989.zip', 600_000),
          file('Timber list.csv', 2000),
          file('Poster.png', 900_000),
        ])
      await page.waitForTimeout(4000)
    },
  },
  {
    name: 'toast',
    show: async (page) => {
      await open(page, '#/Projects/Harbour%20house/Quotes', '.pdf')
      await row(page, '.pdf').click()
      await page.keyboard.press('Delete')
      await page.getByRole('button', { name: 'Undo' }).waitFor()
    },
  },
  {
    name: 'system',
    show: async (page) => {
      await openSystem(page, '')
      await page.getByRole('heading', { name: 'Connections', exact: true }).waitFor()
    },
  },
  {
    name: 'node',
    show: async (page) => {
      await openSystem(page, '/nodes')
      await page.getByRole('link', { name: 'studio' }).click()
      await page.getByText('Data to copy again').waitFor()
    },
  },
  {
    name: 'healing',
    show: async (page) => {
      await openSystem(page, '/healing')
      await page.getByText('up to date').first().waitFor()
    },
  },
  {
    name: 'blocks',
    show: async (page) => {
      await openSystem(page, '/history')
      await page.getByRole('button', { name: 'Verify' }).click()
      await page.getByText(/(block is|blocks are) intact/).waitFor()
    },
  },
  {
    name: 'policies',
    show: async (page) => {
      await openSystem(page, '/policies')
      await page.getByText('2-copies').waitFor()
    },
  },
  {
    name: 'link',
    show: async (page) => {
      await open(page, HOUSE, 'Drawings')
      await row(page, 'Drawings').click({ button: 'right' })
      await page.getByRole('menuitem', { name: 'Share' }).click()
      await page.getByRole('button', { name: 'Create a link' }).click()
      await page.getByText('#share=').waitFor()
    },
  },
  {
    name: 'links',
    show: async (page) => {
      await page.evaluate(() => {
        location.hash = '#links'
      })
      await page.getByText('guests can view and download').first().waitFor()
    },
  },
  {
    name: 'devices',
    show: async (page) => {
      await page.evaluate(() => {
        location.hash = '#devices'
      })
      await page.getByRole('button', { name: 'Add a device' }).click()
      await page.getByRole('button', { name: 'Show the command' }).waitFor()
    },
  },
  {
    name: 'account',
    show: async (page) => {
      await page.evaluate(() => {
        location.hash = '#account'
      })
      await page.getByText('(this browser)').waitFor()
    },
  },
  {
    name: 'people',
    show: async (page, { isWide }) => {
      await openSystem(page, '/people')
      if (isWide) {
        await page.getByLabel('Name').fill('mira')
        await page.getByRole('button', { name: 'Invite' }).click()
        await page.getByRole('button', { name: 'Close' }).click()
      }
      await page.getByLabel('Role of mira').waitFor()
    },
  },
  {
    name: 'audit',
    show: async (page) => {
      await openSystem(page, '/audit')
      await page
        .getByText(/ user mira/)
        .first()
        .waitFor()
    },
  },
]
