import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { CALLS_MAX } from '../../src/api-protocol/call-frames.js'
import { DpsError, delay } from '../../src/base/index.js'
import {
  authorise,
  BROWSER,
  NOBODY,
  OWNER,
  type Principal,
  type Verb,
} from '../../src/gateway/access/principal.js'
import { ApiCall, type ApiCallInit } from '../../src/gateway/api/api-call.js'
import { CallRecorder } from '../../src/gateway/api/call-recorder.js'
import { CallRunner } from '../../src/gateway/api/call-runner.js'
import { MemoryBudget } from '../../src/gateway/limits/budget.js'
import { createLog, Metrics, silentLog } from '../../src/observability/index.js'

const NEVER = () => new Promise<never>(() => {})

function callOf(init: Partial<ApiCallInit> = {}): ApiCall {
  return new ApiCall({
    name: 'Test/Call',
    verb: 'read',
    authenticate: () => OWNER,
    connection: {},
    from: '127.0.0.1',
    requestId: undefined,
    traceparent: undefined,
    timeoutMs: undefined,
    ...init,
  })
}

const runnerOf = (log = silentLog) =>
  new CallRunner(new CallRecorder(log, { metrics: new Metrics() }), new MemoryBudget())

describe('the call pipeline', () => {
  test('an anonymous caller may only probe, and nothing runs before authorization', async () => {
    const runner = runnerOf()
    const ran: Verb[] = []
    for (const verb of ['probe', 'read', 'write', 'local', 'manage', 'login'] as const) {
      const call = callOf({ verb, authenticate: () => NOBODY })
      await runner
        .run(call, async () => void ran.push(verb))
        .catch((error) => {
          expect(error).toMatchObject({ code: 'UNAUTHENTICATED' })
        })
      expect(() => authorise(OWNER, { verb, paths: [] })).not.toThrow()
    }
    expect(ran).toEqual(['probe'])
  })

  test('a browser can neither reference local files nor log in another browser', () => {
    const isAllowed = (verb: Verb) => {
      try {
        authorise(BROWSER, { verb, paths: [] })
        return true
      } catch (error) {
        expect(error).toMatchObject({ code: 'PERMISSION_DENIED' })
        return false
      }
    }
    const verbs = ['read', 'write', 'manage', 'local', 'login'] as const
    expect(verbs.filter(isAllowed)).toEqual(['read', 'write', 'manage'])
  })

  test('calls are limited per connection and per caller, and a cancelled call frees its slot immediately', async () => {
    const runner = runnerOf()
    const run = (call: ApiCall) => runner.run(call, NEVER).catch((error: DpsError) => error)
    const connection = {}
    const first = callOf({ connection })
    const waiting = [run(first)]
    for (let i = 1; i < CALLS_MAX; i++) waiting.push(run(callOf({ connection })))
    expect(await run(callOf({ connection }))).toMatchObject({
      code: 'RESOURCE_EXHAUSTED',
      message: `api: more than ${CALLS_MAX} concurrent calls on one connection`,
    })
    // Each call has a token of its own.
    const token = (): Principal => ({ ...BROWSER, party: { name: 'user mira' } })
    const large = () => callOf({ authenticate: token, arrivingBytes: 20 * 1024 * 1024 })
    waiting.push(run(large()), run(large()))
    expect(await run(large())).toMatchObject({
      message: 'api: too many concurrent calls from user mira',
    })
    first.cancel(new DpsError('CANCELLED', 'enough'))
    expect(await runner.run(callOf({ connection }), async () => 'ran')).toBe('ran')
    runner.stop(new DpsError('UNAVAILABLE', 'stopping'))
    expect(await Promise.all(waiting.slice(1))).toHaveLength(CALLS_MAX + 1)
    expect(await run(callOf())).toMatchObject({ code: 'UNAVAILABLE' })
  })

  test('one unknown caller cannot starve others', async () => {
    const runner = runnerOf()
    const run = (from: string) =>
      runner
        .run(callOf({ verb: 'probe', authenticate: () => NOBODY, from }), NEVER)
        .catch(({ code }: DpsError) => code)
    const waiting = Array.from({ length: 320 }, (_, i) => run(`2001:db8::${i}`))
    expect(await run('2001:db8::ffff')).toBe('RESOURCE_EXHAUSTED')
    for (let i = 0; i < 320; i++) waiting.push(run(`10.0.${i >> 8}.${i & 255}`))
    expect(await run('10.1.1.1')).toBe('RESOURCE_EXHAUSTED')
    expect(await runner.run(callOf({ authenticate: () => BROWSER }), async () => 'ran')).toBe('ran')
    runner.stop(new DpsError('UNAVAILABLE', 'stopping'))
    expect(new Set(await Promise.all(waiting))).toEqual(new Set(['UNAVAILABLE']))
  })

  test('nothing runs for a client that disconnected before its call started', async () => {
    const call = callOf()
    call.cancel(new DpsError('CANCELLED', 'left'))
    let ran = false
    const running = runnerOf().run(call, async () => {
      ran = true
    })
    await expect(running).rejects.toMatchObject({ message: 'left' })
    expect(ran).toBe(false)
  })

  test("the owner's changes to the node are audited, with paths and ids in each line", async () => {
    const lines: string[] = []
    const log = await createLog({ level: 'debug', destination: { write: (l) => lines.push(l) } })
    const runner = runnerOf(log)
    const traceparent = '00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01'
    const manage = callOf({ verb: 'manage', requestId: 'r-1', traceparent })
    await runner.run(manage, async () => {})
    await runner.run(callOf({ verb: 'write', paths: ['/a'] }), async () => {})
    const refused = callOf({ verb: 'manage', authenticate: () => NOBODY })
    await runner.run(refused, async () => {}).catch(() => {})
    expect(lines.map((line) => JSON.parse(line))).toMatchObject([
      {
        level: 'info',
        principal: 'owner',
        method: 'Test/Call',
        code: 'OK',
        request_id: 'r-1',
        trace_id: '4bf92f3577b34da6a3ce929d0e0e4736',
      },
      { level: 'debug', verb: 'write', paths: ['/a'] },
      { level: 'debug', principal: 'nobody', code: 'UNAUTHENTICATED' },
    ])
  })
})

test('an expired deadline does not set a negative timer, which Node.js 24 warns about', async () => {
  const call = callOf({ timeoutMs: 1 })
  await delay(5)
  const timers = vi.spyOn(globalThis, 'setTimeout')
  onTestFinished(() => timers.mockRestore())
  await expect(runnerOf().run(call, NEVER)).rejects.toMatchObject({ code: 'DEADLINE_EXCEEDED' })
  expect(timers.mock.calls.filter(([, ms = 0]) => ms < 0)).toEqual([])
})
