import { expect, test } from 'vitest'
import { newTraceId, traceIdOf } from '../../src/observability/index.js'

const TRACE = '4bf92f3577b34da6a3ce929d0e0e4736'
const STEP = '00f067aa0ba902b7'

test.each([
  [`00-${TRACE}-${STEP}-01`, TRACE],
  [`00-${TRACE}-${STEP}-00`, TRACE],
  [`cc-${TRACE}-${STEP}-01-what-later-versions-add`, TRACE],
  [`00-${TRACE}-${STEP}-01-more`, undefined],
  [`ff-${TRACE}-${STEP}-01`, undefined],
  [`00-${'0'.repeat(32)}-${STEP}-01`, undefined],
  [`00-${TRACE}-${'0'.repeat(16)}-01`, undefined],
  [`00-${TRACE.toUpperCase()}-${STEP}-01`, undefined],
  [`00-${TRACE}-${STEP}`, undefined],
  [`00-${TRACE.slice(1)}-${STEP}-01`, undefined],
  ['', undefined],
  [undefined, undefined],
  [['a', 'b'], undefined],
])('trace: %j belongs to %s', (traceparent, traceId) => {
  expect(traceIdOf(traceparent)).toBe(traceId)
})

test('trace: a new id is valid and unique', () => {
  const ids = new Set(Array.from({ length: 1000 }, newTraceId))
  expect(ids.size).toBe(1000)
  for (const id of ids) expect(traceIdOf(`00-${id}-${STEP}-01`)).toBe(id)
})
