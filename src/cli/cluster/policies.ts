/** The `policy` commands, which manage storage policies and apply them to paths. */

import type { ApiClient } from '../../client/index.js'
import type { CliCommand, CommandContext } from '../api/context.js'
import { memberNames } from '../api/node-names.js'
import { expectedOf } from '../options.js'
import { usageError } from '../output/errors.js'
import { count, humanBytes, humanTime, shown } from '../output/format.js'
import { askingIfReduced } from '../questions.js'

type Policy = Awaited<ReturnType<ApiClient['durability']['showPolicy']>>

/**
 * Runs `policy ls`: lists the storage policies with their fault tolerance, space overhead and
 * remaining capacity.
 */
export const policyList: CliCommand = async (context) => {
  const { client } = await context.running()
  const { policies } = await client.durability.listPolicies({}, { signal: context.signal })
  if (context.json) {
    for (const policy of policies) context.value(jsonOf(policy))
    return
  }
  await printPolicies(context, policies)
  context.note('other numbers work too: 1-copies to 9-copies, and erasure codes from 2+1 to 16+4')
  context.note(
    'with too few nodes, files get fewer copies, or full copies instead of erasure coding',
  )
  context.note('very small files are always stored as full copies')
}

/** Runs `policy show`: prints one storage policy. */
export const policyShow: CliCommand = async (context, [name]) => {
  const { client } = await context.running()
  const { signal } = context
  await show(context, await client.durability.showPolicy({ name: String(name) }, { signal }))
}

/**
 * Runs `policy set`: creates or updates a named storage policy that uses either replication or
 * erasure coding.
 */
export const policySet: CliCommand = async (context, [name], options) => {
  const {
    replicas,
    erasure,
    minCopies,
    zones,
    announce = false,
    keepLocal = false,
    coldAfter,
    vault,
  } = options as SetOptions
  if ((replicas === undefined) === (erasure === undefined)) {
    const hint = 'for example: dps-node policy set photos --replicas 3'
    throw usageError('specify exactly one of --replicas and --erasure', hint)
  }
  if ((coldAfter === undefined) !== (vault === undefined)) {
    throw usageError(
      '--cold-after and --vault must be used together',
      'for example: --cold-after 90d --vault offsite',
    )
  }
  const [needed = 1, parity = 0] = erasure ?? []
  const policy = {
    name: String(name),
    announce,
    keepLocal,
    needed,
    shards: replicas ?? needed + parity,
    ...(minCopies !== undefined && { minCopies }),
    ...(zones !== undefined && { zones }),
    ...(vault !== undefined && { cold: { vault, afterMs: coldAfter } }),
  }
  const { client } = await context.running()
  const set = await askingIfReduced(context, options, (choice) =>
    client.durability.setPolicy({ ...policy, ...choice }, slowCall(context)),
  )
  await show(context, set)
  if (vault !== undefined)
    context.note(
      `warning: cold files have no copy on the nodes. If the vault ${vault} is lost, so are they`,
    )
}

interface SetOptions {
  replicas?: number
  /** The numbers of data and parity shards. */
  erasure?: [number, number]
  minCopies?: number
  zones?: number
  announce?: boolean
  keepLocal?: boolean
  coldAfter?: number
  vault?: string
}

/** Returns the options of a call during which the node may read every entry of the drive. */
function slowCall({ signal }: CommandContext) {
  return { signal, timeoutMs: 3_600_000 }
}

/**
 * Runs `policy apply`: assigns a policy to a path, and reports files that keep a stricter policy
 * because their data is shared.
 */
export const policyApply: CliCommand = async (context, [path, name], options) => {
  const { client } = await context.running()
  const request = { path: String(path), policy: String(name), ...expectedOf(options) }
  const applied = await askingIfReduced(context, options, (choice) =>
    client.durability.applyPolicy({ ...request, ...choice }, slowCall(context)),
  )
  await show(context, applied)
  context.note(
    'this policy is now being applied to the files under this path; check the progress with: dps-node repair status',
  )
  if (applied.heldBack === undefined) return
  const { files, sizeBytes, example } = applied.heldBack
  const which = files === 1 ? shown(example) : `${files} files, for example ${shown(example)},`
  context.noteAsIs(
    `note: ${which} (${humanBytes(sizeBytes)}) ${files === 1 ? 'is' : 'are'} stored as before, for as long as the same data is shared with earlier versions, the trash, other paths or pins that have a stricter policy`,
  )
  context.note('hint: see how long earlier versions are kept: dps-node trash ls --all')
}

/** Runs `policy rm`: deletes a named storage policy. */
export const policyRemove: CliCommand = async (context, [name], options) => {
  const { client } = await context.running()
  await askingIfReduced(context, options, (choice) =>
    client.durability.removePolicy({ name: String(name), ...choice }, slowCall(context)),
  )
  if (context.json) context.value({ event: 'removed', name })
  else context.line(`removed the policy ${shown(String(name))}`)
}

async function show(context: CommandContext, policy: Policy): Promise<void> {
  if (context.json) context.value(jsonOf(policy))
  else await printPolicies(context, [policy])
}

async function printPolicies(context: CommandContext, policies: readonly Policy[]): Promise<void> {
  const unit = (await memberNames(context)).hasDisks ? 'disk' : 'node'
  context.table(
    policies.map((policy) => rowOf(policy, unit)),
    1,
  )
}

function jsonOf(policy: Policy) {
  const { name, needed, shards, announce, nodes, usableBytes, isBuiltIn, files } = policy
  const { minCopies = null, zones = null } = policy
  return {
    name,
    copies: needed === 1 ? shards : null,
    erasure: needed === 1 ? null : { data: needed, parity: shards - needed },
    announced: announce,
    minCopies,
    zones,
    ...(policy.cold && { cold: { vault: policy.cold.vault, afterMs: policy.cold.afterMs } }),
    ...(policy.keepLocal && { keepLocal: true }),
    builtIn: isBuiltIn,
    files: isBuiltIn ? null : files,
    mayFail: shards - needed,
    spacePerByte: shards / needed,
    nodesNeeded: shards,
    nodesOnline: nodes,
    enoughNodes: nodes >= shards,
    usableBytes,
    ...(policy.overflows && { overflows: true }),
  }
}

function rowOf(policy: Policy, unit: string): string[] {
  const { name, needed, shards, announce, minCopies, zones, nodes, usableBytes } = policy
  const times = Number((shards / needed).toFixed(1))
  const details = [
    needed === 1 ? count(shards, 'copy', 'copies') : `${needed} data + ${shards - needed} parity`,
    ...(zones === undefined ? [] : [`in ${count(zones, 'zone')}`]),
    ...(announce ? ['announced'] : []),
    ...(minCopies === undefined ? [] : [`put waits for ${minCopies}`]),
    ...(policy.keepLocal ? ['kept local'] : []),
    ...(policy.cold
      ? [`cold in ${policy.cold.vault} after ${humanTime(policy.cold.afterMs)}`]
      : []),
  ]
  return [
    name,
    details.join(', '),
    shards === needed ? 'no redundancy' : `can lose ${count(shards - needed, unit)}`,
    times === 1 ? 'no extra space' : `${times} times the size`,
    nodes >= shards
      ? `${humanBytes(usableBytes)} available${policy.overflows ? ', plus the overflow vault' : ''}`
      : `${count(shards - nodes, `more ${unit}`)} needed`,
  ]
}
