/** Converts the messages of `protos/dps/metadata/v1/vaults.proto`, which describes their fields. */
import { DpsError, decodeMessage, wireBytes } from '../../base/index.js'
import * as wire from '../../wire/metadata/vaults.js'

export type {
  SnapshotMark,
  VaultKey,
  VaultSettings,
  VaultState,
} from '../../wire/metadata/vaults.js'

export type VaultRecord = Required<wire.VaultRecord>

type WithFileIds<T> = Omit<T, 'fileIds'> & { fileIds: readonly Uint8Array[] }

export type PutVaultCommand = wire.PutVault & { type: 'putVault'; settings: wire.VaultSettings }
export type RemoveVaultCommand = wire.RemoveVault & { type: 'removeVault' }
export type ClaimVaultCommand = wire.ClaimVault & { type: 'claimVault' }
export type NoteVaultCommand = wire.NoteVault & { type: 'noteVault' }
export type CoolContentsCommand = WithFileIds<wire.CoolContents> & { type: 'coolContents' }
export type NoteColdFaultCommand = WithFileIds<wire.NoteColdFault> & { type: 'noteColdFault' }
export type NoteUseCommand = WithFileIds<wire.NoteUse> & { type: 'noteUse' }

export function emptyVaultState(): wire.VaultState {
  return wire.VaultState.decode(new Uint8Array(0))
}

export function encodeVaults(vaults: VaultRecord[]): Uint8Array {
  return wire.VaultRecords.encode({ vaults })
}

export function decodeVaults(bytes: Uint8Array): VaultRecord[] {
  return decodeMessage('vaults', () => wire.VaultRecords.decode(bytes)).vaults as VaultRecord[]
}

export function encodeRetired(names: string[]): Uint8Array {
  return wire.RetiredObjects.encode({ names })
}

export function decodeRetired(bytes: Uint8Array): string[] {
  return decodeMessage('retired objects', () => wire.RetiredObjects.decode(bytes)).names
}

function codecOf<T extends string, M>(
  type: T,
  message: { encode(fields: NoInfer<M>): Uint8Array; decode(bytes: Uint8Array): M },
) {
  return {
    type,
    encode: (command: M) => message.encode(command),
    decode: (bytes: Uint8Array) => ({ type, ...decodeMessage(type, () => message.decode(bytes)) }),
  }
}

export const PUT_VAULT = {
  ...codecOf('putVault', wire.PutVault),
  decode: (bytes: Uint8Array): PutVaultCommand => {
    const { settings, ...fields } = decodeMessage('putVault', () => wire.PutVault.decode(bytes))
    if (settings === undefined) throw new DpsError('INVALID_ARGUMENT', 'putVault: no settings')
    return { type: 'putVault', settings, ...fields }
  },
}
export const REMOVE_VAULT = codecOf('removeVault', wire.RemoveVault)
export const CLAIM_VAULT = codecOf('claimVault', wire.ClaimVault)
export const NOTE_VAULT = codecOf('noteVault', wire.NoteVault)
export const COOL_CONTENTS = {
  ...codecOf('coolContents', wire.CoolContents),
  encode: ({ fileIds, ...fields }: CoolContentsCommand) =>
    wire.CoolContents.encode({ ...fields, fileIds: fileIds.map(wireBytes) }),
}
export const NOTE_USE = {
  ...codecOf('noteUse', wire.NoteUse),
  encode: ({ fileIds }: NoteUseCommand) => wire.NoteUse.encode({ fileIds: fileIds.map(wireBytes) }),
}
export const NOTE_COLD_FAULT = {
  ...codecOf('noteColdFault', wire.NoteColdFault),
  encode: ({ fileIds, ...fields }: NoteColdFaultCommand) =>
    wire.NoteColdFault.encode({ ...fields, fileIds: fileIds.map(wireBytes) }),
}
