/** Replicas wake less often while nothing is committed, and notice failures as soon as before. */
import { expect, test, vi } from 'vitest'
import { World } from './runner-fakes.js'

/** The defaults of a node. */
const TICKS = { tickMs: 125, heartbeatTicks: 2, electionTicks: 8 }

async function restingWorld(): Promise<World> {
  const world = await World.of(3, TICKS)
  await world.run(12_000)
  return world
}

/** Counts the timers of the replicas that fire. The network's have a delay of 1 ms. */
function countWakes(world: World): { wakes: number } {
  const counted = { wakes: 0 }
  const after = world.time.after.bind(world.time)
  vi.spyOn(world.time, 'after').mockImplementation((delayMs, run) =>
    after(delayMs, () => {
      if (delayMs !== 1) counted.wakes++
      run()
    }),
  )
  return counted
}

test("rest: only the leader's timer fires, twice a second, and it remains the leader", async () => {
  const world = await restingWorld()
  const changes = vi.fn()
  for (const { runner } of world.nodes.values()) runner.onChange(changes)
  const counted = countWakes(world)
  await world.run(60_000)
  expect(counted.wakes).toBeLessThanOrEqual(121)
  expect(changes).not.toHaveBeenCalled()
  await world.value(world.propose('x'))
  counted.wakes = 0
  await world.run(5_000)
  expect(counted.wakes).toBeGreaterThan(100)
})

test.each([0, 130, 260, 390])(
  'rest: an unresponsive leader is detected after one to two election timeouts (%i ms later)',
  async (laterMs) => {
    const world = await restingWorld()
    world.time.after(laterMs, () => {})
    await world.run(laterMs)
    const leader = world.leader!
    const follower = [...world.nodes.values()].find((node) => node !== leader)!
    const heardMs = world.time.monotonicMs() - follower.runner.status().heardMs.get(leader.id)!
    let askedMs: number | undefined
    world.filter = ({ type }) => {
      if (type === 'vote') askedMs ??= world.time.monotonicMs()
      return true
    }
    world.isolate(leader.id)
    await world.until(() => askedMs !== undefined)
    expect(askedMs! - heardMs).toBeGreaterThanOrEqual(1_000 - TICKS.tickMs)
    expect(askedMs! - heardMs).toBeLessThanOrEqual(2_000)
    await world.until(() => leader.runner.status().role !== 'leader', 2_000)
    await world.until(() => world.leader !== undefined)
  },
)

test('rest: pausing all machines causes no election', async () => {
  const world = await restingWorld()
  const changes = vi.fn()
  for (const { runner } of world.nodes.values()) runner.onChange(changes)
  for (const pauseMs of [300, 700, 1_100, 2_000, 60_000]) {
    world.time.jump(pauseMs)
    await world.run(3_000)
  }
  expect(changes).not.toHaveBeenCalled()
})

test('rest: a lost read request is retried', async () => {
  const world = await restingWorld()
  const { runner } = [...world.nodes.values()].find((node) => node !== world.leader)!
  let requests = 0
  world.filter = ({ type }) => type !== 'readIndex' || ++requests > 1
  const startMs = world.time.monotonicMs()
  await world.value(runner.readBarrier())
  expect(requests).toBe(2)
  expect(world.time.monotonicMs() - startMs).toBeLessThan(800)
})
