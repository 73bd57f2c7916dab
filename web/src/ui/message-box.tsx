/** The app's modal dialog. */
import type { ReactNode } from 'react'
import { Dialog } from 'react-aria-components/Dialog'
import { Modal, ModalOverlay } from 'react-aria-components/Modal'
import { useBackCloses } from './back'
import { Icon } from './icons'

interface MessageBoxProps {
  title: string
  isOpen: boolean
  onClose(): void
  children: ReactNode
}

/**
 * Shows a centred modal dialog, which closes on Escape, Back, a click outside it, or its close
 * button.
 */
export function MessageBox({ title, isOpen, onClose, children }: MessageBoxProps) {
  useBackCloses(isOpen, onClose)
  return (
    <ModalOverlay
      className="viewer-back"
      isOpen={isOpen}
      onOpenChange={(wantsOpen) => !wantsOpen && onClose()}
      isDismissable
    >
      <Modal className="box">
        <Dialog aria-label={title}>
          <button type="button" className="btn icon box-close" aria-label="Close" onClick={onClose}>
            <Icon name="close" />
          </button>
          {children}
        </Dialog>
      </Modal>
    </ModalOverlay>
  )
}
