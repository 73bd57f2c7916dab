/**
 * API calls for the safeguards that protect files: disk redundancy, vaults and alerts. They all
 * require the admin role and throw an `ApiError` on failure.
 */
import type { RequestOf, ResponseOf } from './messages'
import { call, stream } from './rpc'

export type Safeguard = ResponseOf<'MonitorService/ListSafeguards'>['safeguards'][number]

/**
 * Lists the recommended safeguards, such as a backup or a second machine, and whether each is in
 * place.
 */
export async function listSafeguards(signal?: AbortSignal): Promise<Safeguard[]> {
  return (await call('MonitorService/ListSafeguards', {}, { signal })).safeguards
}

/**
 * Sets up the node's machine to survive the loss of any one disk. Only that machine's owner can do
 * this.
 */
export function protectDisks(paths: string[]) {
  return call('DiskService/ProtectDisks', { paths })
}

/** Estimates the effect of {@link protectDisks}, and fails for the same reasons. */
export function previewProtection(paths: string[]) {
  return call('DiskService/PreviewProtection', { paths })
}

export type Vault = ResponseOf<'VaultService/ListVaults'>['vaults'][number]
export type VaultRequest = RequestOf<'VaultService/AddVault'>
export type VaultOptions = NonNullable<VaultRequest['options']>

/** Lists the cluster's vaults with their status. */
export async function listVaults(signal: AbortSignal): Promise<Vault[]> {
  return (await call('VaultService/ListVaults', {}, { signal })).vaults
}

/** Lists a vault's 100 most recent snapshots, newest first. */
export function listSnapshots(name: string, signal: AbortSignal) {
  return call('VaultService/ListVaultSnapshots', { name }, { signal })
}

/** Adds a vault. It is safe to retry with the same request. */
export function addVault(request: VaultRequest) {
  return call('VaultService/AddVault', request)
}

/** Changes a vault's options, such as its credentials. */
export async function setVault(name: string, options: VaultOptions): Promise<void> {
  await call('VaultService/SetVault', { name, options })
}

/** Removes a vault from the cluster. Its data stays in the store. */
export async function removeVault(name: string): Promise<void> {
  await call('VaultService/RemoveVault', { name })
}

/** Runs a backup or a restore test on a vault, and returns the report when it finishes. */
export async function runVaultTask(name: string, task: 'backup' | 'check') {
  for await (const { report } of stream('VaultService/RunVaultTask', { name, task }))
    if (report) return report
  return undefined
}

export type AlertChannel = ResponseOf<'MonitorService/ListAlertChannels'>['channels'][number]

/** Lists the configured alert channels (email and webhook). */
export async function listAlertChannels(signal: AbortSignal): Promise<AlertChannel[]> {
  return (await call('MonitorService/ListAlertChannels', {}, { signal })).channels
}

/**
 * Sends a test message through an alert channel, and saves the channel only if the message is
 * accepted.
 */
export async function setAlertChannel(
  addresses: RequestOf<'MonitorService/SetAlertChannel'>,
): Promise<void> {
  await call('MonitorService/SetAlertChannel', addresses)
}

/** Sends a test message through an existing alert channel. */
export async function testAlertChannel(kind: AlertChannel['kind']): Promise<void> {
  await call('MonitorService/TestAlertChannel', { kind })
}

/** Removes the email or webhook alert channel. */
export async function removeAlertChannel(kind: AlertChannel['kind']): Promise<void> {
  await call('MonitorService/RemoveAlertChannel', { kind })
}
