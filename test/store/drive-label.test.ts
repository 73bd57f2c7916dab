import { mkdirSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { expect, test } from 'vitest'
import { labelOf } from '../../src/store/multi-disk/drive-label.js'
import { tempDir } from '../support/temp.js'

const SATA = {
  'sys/block/x/dev': '8:0\n',
  'sys/block/x/device/model': 'WDC WD40EFRX-68N\n',
  'sys/block/x/device/vpd_pg80': '\0\x80\0\x24     WD-WCC7K1\0',
}
const UDEV = { 'run/udev/data/b8:0': 'E:ID_MODEL=WDC_WD40EFRX-68N32N0\nE:ID_SERIAL_SHORT=WD-1\n' }

test.for<[Record<string, string>, string | undefined]>([
  [SATA, 'WDC WD40EFRX-68N, serial WD-WCC7K1'],
  [{ ...SATA, ...UDEV }, 'WDC WD40EFRX-68N32N0, serial WD-1'],
  [{ 'sys/block/x/device/serial': 'S4EW  \n' }, 'serial S4EW'],
  [{}, undefined],
])('drive label: %#', async ([files, hardware]) => {
  const root = tempDir()
  for (const [path, text] of Object.entries(files)) {
    mkdirSync(dirname(join(root, path)), { recursive: true })
    writeFileSync(join(root, path), text, 'latin1')
  }
  expect((await labelOf(['x'], root)).hardware).toBe(hardware)
  expect(await labelOf(['x', 'y'], root), 'a RAID').toEqual({})
})
