// @module-tag full
/** Three fixed lives. `npm run lifecycle` generates others: see docs/internals/hacking.md#whole-lives. */
import { test } from 'vitest'
import { hasLoopDisks } from '../support/loop-disk.js'
import { Household } from './household.js'
import { liveSteps } from './life.js'

test.for([
  {
    title:
      'the system disk is rolled back while the data disk is unplugged, and a spare takes over',
    steps: `install:current protect:1 image write restore:system,silent unplug:a repair write return
      join spare-off write takeover repair write return`,
  },
  {
    title:
      'three disks swap places while one is absent, one is destroyed, and the system disk dies',
    steps: `install:current add backup protect:3 swap:a,absent repair write return
      destroy:b,replace repair delete reinstall repair write`,
  },
  {
    title:
      'a disk dies while another has bad sectors, the drive fills up, a stale clone is booted, and the wrong disk is pulled',
    steps: `install:small protect:3 import rot:a,b repair hoard image import
      clone:c repair mispull:a,c repair return`,
  },
])('a life: $title', { timeout: 1_200_000 }, async ({ steps }, { skip, onTestFailed }) => {
  skip(!hasLoopDisks(), 'it needs root and loop devices')
  const log: string[] = []
  onTestFailed(() => console.error(log.join('\n')))
  await liveSteps(new Household(1, (line) => log.push(line)), steps)
})
