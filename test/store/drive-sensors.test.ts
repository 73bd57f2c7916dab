import { chmodSync, mkdirSync, statSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { DriveSensors } from '../../src/store/multi-disk/drive-sensors.js'
import { eventually, tempDir } from '../support/temp.js'

/** A copy of what Linux shows of the drive with this folder. */
function system({ volume = false } = {}) {
  const sys = tempDir()
  const drive = join(sys, 'devices/sda')
  mkdirSync(join(drive, 'device/hwmon/hwmon3'), { recursive: true })
  writeFileSync(join(drive, 'device/hwmon/hwmon3/temp1_input'), '34400\n')
  mkdirSync(join(drive, 'sda1'))
  writeFileSync(join(drive, 'sda1/partition'), '1\n')
  let below = join(drive, 'sda1')
  if (volume) {
    const joined = join(sys, 'devices/dm-0')
    mkdirSync(join(joined, 'slaves'), { recursive: true })
    symlinkSync(below, join(joined, 'slaves/sda1'))
    below = joined
  }
  const { dev } = statSync(sys)
  const [major, minor] = [(dev >> 8) & 0xfff, (dev & 0xff) | ((dev >> 12) & 0xfff00)]
  mkdirSync(join(sys, 'dev/block'), { recursive: true })
  symlinkSync(below, join(sys, `dev/block/${major}:${minor}`))
  return sys
}

test.each([
  ['partition', false],
  ['encrypted volume', true],
])('the temperature and age of the drive underlying a %s', async (_, volume) => {
  const sys = system({ volume })
  const smartctl = join(sys, 'smartctl')
  const json = '{"power_on_time":{"hours":18250}}'
  // With old errors in the drive's log, its exit code is 64.
  writeFileSync(smartctl, `#!/bin/sh\n[ "$4" = /dev/sda ] && echo '${json}'\nexit 64\n`)
  chmodSync(smartctl, 0o755)
  const sensors = new DriveSensors({ sys, smartctl })
  expect(sensors.stateOf(sys)).toEqual({ celsius: 0, hoursOn: 0 })
  const isRead = () => sensors.stateOf(sys).hoursOn > 0
  await eventually('the drive was read', isRead)
  expect(sensors.stateOf(sys)).toEqual({ celsius: 34, hoursOn: 18_250 })
})

test('a drive without sensors is not an error', async () => {
  const sensors = new DriveSensors({ sys: tempDir(), smartctl: 'no-such-program' })
  await sensors.read('/no/such/folder')
  await sensors.read(tempDir())
  expect(sensors.stateOf('/no/such/folder')).toEqual({ celsius: 0, hoursOn: 0 })
})
