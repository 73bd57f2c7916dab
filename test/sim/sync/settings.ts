/**
 * The settings of the simulated pairs, and what they leave out. It doesn't use the engine's filter,
 * so that it can check it.
 */
import type { SyncEngineInit } from '../../../src/sync/engine/engine.js'
import type { Rng } from '../random.js'
import { isAtOrBelow, namesOf, split } from './paths.js'

export const IGNORE_FILE = '.dpsignore'
export const LITTER = '.DS_Store'

export interface PairSettings
  extends Pick<SyncEngineInit, 'direction' | 'keepsRemoved' | 'only' | 'except'> {
  /** A name that the system of the device forbids. */
  forbidden: string | undefined
}

export const PLAIN: PairSettings = {
  direction: 'two-way',
  keepsRemoved: false,
  only: [],
  except: [],
  forbidden: undefined,
}

/** What a run has beside two-way pairs of whole folders. */
export type Features = Record<
  'oneWay' | 'selection' | 'ignoring' | 'litter' | 'forbidding' | 'accidents',
  boolean
>

/** Half of the runs have none but `accidents`. */
export function randomFeatures(rng: Rng): Features {
  const share = rng.chance(0.6) ? 0.35 : 0
  return {
    oneWay: rng.chance(share),
    selection: rng.chance(share),
    ignoring: rng.chance(share),
    litter: rng.chance(share),
    forbidding: rng.chance(share / 2),
    accidents: rng.chance(0.4),
  }
}

export function randomSettings(rng: Rng, features: Features): PairSettings {
  const settings = { ...PLAIN, ...(features.selection && randomSelection(rng)) }
  if (features.oneWay) {
    settings.direction = rng.pick(['two-way', 'upload-only', 'download-only'] as const)
    // The commands refuse this for a two-way pair.
    settings.keepsRemoved = rng.chance(0.4) && settings.direction !== 'two-way'
  }
  if (features.forbidding && rng.chance(0.5)) settings.forbidden = 'c'
  return settings
}

export function randomSelection(rng: Rng): Pick<PairSettings, 'only' | 'except'> {
  const some = (share: number) => ['a', 'b', 'a/b', 'c/a'].filter(() => rng.chance(share))
  return { only: some(rng.pick([0, 0, 0.4])), except: some(rng.pick([0, 0.4])) }
}

/** Below a folder with an interim name, its former name decides. */
function formerPath(path: string): string {
  return path.replaceAll(/\.dps-moving-[\w-]+\./g, '')
}

/** An entry with an interim name is left out only with its folder. */
function judgedPath(path: string): string {
  const [folder, name] = split(path)
  return name.startsWith('.dps-moving-') ? judgedPath(folder) : formerPath(path)
}

export function isUnselected({ only, except }: PairSettings, path: string, isFolder: boolean) {
  const folder = judgedPath(isFolder ? path : split(path)[0])
  if (folder === '') return false
  const isRelated = (each: string) => isAtOrBelow(folder, each) || isAtOrBelow(each, folder)
  return (
    except.some((each) => isAtOrBelow(folder, each)) || (only.length > 0 && !only.some(isRelated))
  )
}

export function isForbidden({ forbidden }: PairSettings, path: string): boolean {
  return forbidden !== undefined && namesOf(path).includes(forbidden)
}

/**
 * The texts of `.dpsignore`, and the paths that each ignores. The path of a folder ends with a
 * slash.
 */
export const PATTERNS = new Map([
  ['', /^$/],
  ['b', /(^|\/)b(\/|$)/],
  ['/a', /^a(\/|$)/],
  ['c/', /(^|\/)c\//],
  ['*.txt', /\.txt(\/|$)/],
  ['a/*\n!a/b', /^a\/(?!b(\/|$))./],
])

export function isIgnored(patterns: string | undefined, path: string, isFolder: boolean): boolean {
  const judged = judgedPath(path)
  return (
    judged !== '' &&
    PATTERNS.get(patterns ?? '')!.test(
      isFolder || judged !== formerPath(path) ? `${judged}/` : judged,
    )
  )
}

export function isJunkFile(path: string): boolean {
  return path.endsWith(LITTER)
}
