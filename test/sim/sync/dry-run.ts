/** Carries out the steps of a dry run on lists of paths. */
import type { PlannedStep } from '../../../src/sync/engine/index.js'
import { isAtOrBelow, split } from './paths.js'

export type Paths = Record<PlannedStep['side'], string[]>

/** @returns false if the step is not possible */
export function follow(paths: Paths, { action, side, path, to }: PlannedStep): boolean {
  const own = paths[side]
  const isFree = (each: string) => {
    const [above] = split(each)
    return !own.includes(each) && (above === '' || own.includes(above))
  }
  if (action === 'create') {
    paths[side] = [...own, path]
    return isFree(path)
  }
  if (to !== undefined)
    paths[side] = own.map((each) => (isAtOrBelow(each, path) ? to + each.slice(path.length) : each))
  else if (action === 'remove' || action === 'evict')
    paths[side] = own.filter((each) => !isAtOrBelow(each, path))
  return own.includes(path) && (to === undefined || isFree(to))
}
