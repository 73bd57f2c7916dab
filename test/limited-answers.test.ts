/** People who may use only some folders learn nothing about the files of others from lists of losses and full disks. */
import { create } from '@bufbuild/protobuf'
import { expect, test, vi } from 'vitest'
import { DiskFullError } from '../src/base/index.js'
import { DurabilityService } from '../src/contract/codec.js'
import { DURABILITY_RIGHTS } from '../src/gateway/api/rights.js'
import { spaceParts } from '../src/node/space.js'

test('the list of endangered files has no counts of the whole cluster', () => {
  const rights = DURABILITY_RIGHTS.listEndangeredFiles
  if (typeof rights === 'string') throw new Error('the answer is not filtered')
  const { output } = DurabilityService.method.listEndangeredFiles
  const files = [{ path: '/mine/a' }, { path: '/other/b' }]
  const answer = create(output, { files, unlisted: [{ node: 'attic', files: 3 }] })
  const isMine = (path: string) => path.startsWith('/mine/')
  expect(create(output, rights.visible?.(answer, isMine, isMine))).toMatchObject({
    files: [{ path: '/mine/a' }],
    unlisted: [],
  })
})

test('refused writes share one measurement, and those of limited callers cause none', async () => {
  let nowMs = 0
  const clock = { now: () => nowMs, monotonicMs: () => nowMs }
  const { meter, explain } = spaceParts(
    { settings: { store: {} } } as never,
    { storage: {}, metadataParts: { clock }, data: {}, collector: { hurry() {} } } as never,
  )
  const measure = vi.spyOn(meter, 'current').mockResolvedValue(undefined)
  vi.spyOn(meter, 'latest').mockReturnValue(undefined)
  const refuse = (isLimited: boolean) =>
    explain(new DiskFullError('/secret/disk is full'), { isLimited })
  expect(await refuse(true)).toMatchObject({
    reason: 'DISK_FULL',
    message: 'the disk of the node is full',
  })
  expect(measure).toHaveBeenCalledTimes(0)
  await Promise.all([refuse(false), refuse(false)])
  nowMs += 15_000
  await refuse(false)
  expect(measure).toHaveBeenCalledTimes(1)
  nowMs += 1
  await refuse(false)
  expect(measure).toHaveBeenCalledTimes(2)
})
