/**
 * Policies say how files are stored. `default`, `public`, `N-copies` and erasure codes like `4+2` always exist. The
 * cluster's state has records of all others, and of a changed `default` or `public`.
 */

import { type AbortOptions, DpsError } from '../../base/index.js'
import { type ErasureCode, erasureCodeOf } from '../../content/index.js'
import type { Policy } from '../../wire/state/types.js'
import { type Getter, type KeyText, textOfKey, type View } from '../machine/index.js'
import { POLICIES, POLICY_USES } from './codec.js'
import { INDEX } from './extents.js'
import { ALL_POLICIES, policyKey, policyNameOf, policyUsesKey } from './keys.js'
import { DEFAULT_COPIES } from './limits.js'

/** The policy of slices. Paths can't have it, so slices are always private. */
export const SLICE_POLICY = 'slice'

/** The policies of an extent. An index gets the whole copies that a small file would get. */
function lookUpAll(names: readonly string[], policyOf: PolicyLookup): Policy[] {
  return names.map((name) => {
    if (!name.startsWith(INDEX)) return policyOf(name)
    const shards = copiesWanted([name.slice(INDEX.length)], policyOf)
    return { needed: 1, shards, announce: false }
  })
}

/** Finds a policy by its name. An unknown one counts as `default`. */
export type PolicyLookup = (name: string) => Policy

const DEFAULT: Policy = { needed: 1, shards: DEFAULT_COPIES, announce: false }

/** The built-in policies that can be changed. */
export const CHANGEABLE: ReadonlyMap<string, Policy> = new Map([
  ['default', DEFAULT],
  ['public', { ...DEFAULT, announce: true }],
])

/** The policy that a name like `2-copies` or `4+2` describes. Such a policy can't be changed. */
export function describedPolicy(name: string): Policy | undefined {
  const [, copies] = /^([1-9])-copies$/.exec(name) ?? []
  if (copies !== undefined) return { needed: 1, shards: Number(copies), announce: false }
  const code = erasureCodeOf(name)
  return code && { needed: code.data, shards: code.data + code.parity, announce: false }
}

/** The original `default` or `public`, or the policy that a name like `2-copies` or `4+2` describes. */
export function builtInPolicy(name: string): Policy | undefined {
  return CHANGEABLE.get(name) ?? describedPolicy(name)
}

/** The stored policy with this name, or else the built-in one. Undefined if there is neither. */
export function policyNamed(state: Getter, name: string): Policy | undefined {
  return state.get(policyKey(name))?.record(POLICIES) ?? builtInPolicy(name)
}

/** Whether everybody may read the files with this policy. That can't change while a file or folder has it. */
export function isPublicPolicy(state: Getter, name: string): boolean {
  return (builtInPolicy(name) ?? policyNamed(state, name))?.announce === true
}

/** The NOT_FOUND error for a policy that doesn't exist. */
export function unknownPolicy(name: string): DpsError {
  return new DpsError('NOT_FOUND', `there is no policy '${name}'`, {
    hint: 'list the policies with: dps-node policy ls',
  })
}

export function policiesOf(state: Getter): PolicyLookup {
  return (name) => policyNamed(state, name) ?? policyNamed(state, 'default')!
}

const BUILT_IN: PolicyLookup = (name) => builtInPolicy(name) ?? DEFAULT

/** The policies that have a record, in the order of their names. */
export async function storedPolicies(
  view: View,
  options: AbortOptions = {},
): Promise<Map<string, Policy>> {
  const found = new Map<string, Policy>()
  for await (const rows of view.range(ALL_POLICIES, options)) {
    for (const [key, value] of rows) {
      found.set(policyNameOf(textOfKey(key))!, POLICIES.decode(value))
    }
  }
  return found
}

/** The number of entries with this policy. 0 for a built-in one, which isn't counted. */
export function policyUses(state: Getter, name: string): number {
  return state.get(policyUsesKey(name))?.record(POLICY_USES) ?? 0
}

/** The number of nodes that may fail while a file with this policy stays readable. */
export function failuresToleratedByPolicy({
  needed,
  shards,
}: Pick<Policy, 'needed' | 'shards'>): number {
  return shards - needed
}

/** The number of whole copies of an extent with these policies. Under an erasure code, small files have them at first. */
export function copiesWanted(names: readonly string[], policyOf: PolicyLookup = BUILT_IN): number {
  if (names.length === 0) return policyOf('default').shards
  const copies = lookUpAll(names, policyOf).map(({ needed, shards, minCopies = 0 }) => {
    return needed === 1 ? shards : Math.max(DEFAULT_COPIES, minCopies, shards - needed + 1)
  })
  return Math.max(...copies)
}

/**
 * The erasure code of an extent with these policies, or undefined for whole copies. The strictest policy applies: the
 * one that survives the most failures, and among equal ones whole copies.
 */
export function codeWanted(
  names: readonly string[],
  policyOf: PolicyLookup = BUILT_IN,
): ErasureCode | undefined {
  const [strictest] = lookUpAll(names, policyOf).sort(
    (a, b) => failuresToleratedByPolicy(b) - failuresToleratedByPolicy(a) || a.needed - b.needed,
  )
  if (strictest === undefined || strictest.needed === 1) return undefined
  return { data: strictest.needed, parity: failuresToleratedByPolicy(strictest) }
}

/**
 * Whether an extent may keep its erasure code: one of its policies asks for the code, and no other policy survives more
 * failures.
 */
export function isCodeWanted(
  names: readonly string[],
  code: Pick<Policy, 'needed' | 'shards'>,
  policyOf: PolicyLookup = BUILT_IN,
): boolean {
  const policies = lookUpAll(names, policyOf)
  const isNamed = policies.some(({ needed, shards }) => {
    return needed === code.needed && shards === code.shards
  })
  return (
    isNamed &&
    policies.every((each) => failuresToleratedByPolicy(each) <= failuresToleratedByPolicy(code))
  )
}

/** Keeps the policies of a replica in memory. */
export class PolicyTable {
  readonly #stored = new Map<string, Policy>()

  readonly of: PolicyLookup = (name) =>
    this.#stored.get(name) ?? builtInPolicy(name) ?? this.#default

  get #default(): Policy {
    return this.#stored.get('default') ?? DEFAULT
  }

  async load(view: View, options: AbortOptions = {}): Promise<void> {
    for (const name of (await storedPolicies(view, options)).keys()) {
      this.update(policyKey(name), view)
    }
  }

  /** @param key a key that a command has written */
  update(key: KeyText, state: Getter): void {
    const name = policyNameOf(key)
    if (name === undefined) return
    const policy = state.get(key)?.record(POLICIES)
    if (policy === undefined) this.#stored.delete(name)
    else this.#stored.set(name, policy)
  }
}
