/** The API calls for what protects the files: vaults and alerts. Only for admins. All throw an `ApiError`. */
import type { Answer, Question } from './messages'
import { call, stream } from './rpc'

export type Safeguard = Answer<'MonitorService/ListSafeguards'>['safeguards'][number]

export async function listSafeguards(signal?: AbortSignal): Promise<Safeguard[]> {
  return (await call('MonitorService/ListSafeguards', {}, { signal })).safeguards
}

/** Makes the node's machine survive the loss of any one disk. Needs the owner of that machine. */
export function protectDisks(paths: string[]) {
  return call('DiskService/ProtectDisks', { paths })
}

export type Vault = Answer<'VaultService/ListVaults'>['vaults'][number]
export type VaultRequest = Question<'VaultService/AddVault'>
export type VaultOptions = NonNullable<VaultRequest['options']>

export async function listVaults(signal: AbortSignal): Promise<Vault[]> {
  return (await call('VaultService/ListVaults', {}, { signal })).vaults
}

export function listSnapshots(name: string, signal: AbortSignal) {
  return call('VaultService/ListVaultSnapshots', { name }, { signal })
}

/** May be repeated with the same request. */
export function addVault(request: VaultRequest) {
  return call('VaultService/AddVault', request)
}

export async function setVault(name: string, options: VaultOptions): Promise<void> {
  await call('VaultService/SetVault', { name, options })
}

export async function removeVault(name: string): Promise<void> {
  await call('VaultService/RemoveVault', { name })
}

/** Runs a task to its end. */
export async function runVaultTask(name: string, task: 'backup' | 'check') {
  for await (const { report } of stream('VaultService/RunVaultTask', { name, task }))
    if (report) return report
  return undefined
}

export type AlertChannel = Answer<'MonitorService/ListAlertChannels'>['channels'][number]

export async function listAlertChannels(signal: AbortSignal): Promise<AlertChannel[]> {
  return (await call('MonitorService/ListAlertChannels', {}, { signal })).channels
}

/** Sends a test message, and saves the channel if that is accepted. */
export async function setAlertChannel(
  addresses: Question<'MonitorService/SetAlertChannel'>,
): Promise<void> {
  await call('MonitorService/SetAlertChannel', addresses)
}

export async function testAlertChannel(kind: AlertChannel['kind']): Promise<void> {
  await call('MonitorService/TestAlertChannel', { kind })
}

export async function removeAlertChannel(kind: AlertChannel['kind']): Promise<void> {
  await call('MonitorService/RemoveAlertChannel', { kind })
}
