/** The "Add" button, which uploads files, and creates folders and text files. */
import { useRef } from 'react'
import { Button } from 'react-aria-components/Button'
import { Menu, MenuItem, MenuTrigger } from 'react-aria-components/Menu'
import { Popover } from 'react-aria-components/Popover'
import { uploadFiles } from '../state/choose-files'
import { edited } from '../state/editing'
import { Icon } from '../ui/icons'

interface AddMenuProps {
  folder: string
  onNewFolder(): void
}

/** Renders the "Add" button and its menu for uploading to `folder` or creating something in it. */
export function AddMenu({ folder, onNewFolder }: AddMenuProps) {
  const files = useRef<HTMLInputElement>(null)
  const directory = useRef<HTMLInputElement>(null)
  const choose = (input: HTMLInputElement | null) => {
    uploadFiles(input?.files ?? [], folder)
    if (input !== null) input.value = ''
  }
  return (
    <>
      <MenuTrigger>
        <Button className="btn main" aria-label="Add">
          <Icon name="plus" />
          <span>Add</span>
        </Button>
        <Popover className="menu" placement="bottom start">
          <Menu aria-label="Add">
            <MenuItem onAction={() => files.current?.click()}>
              <Icon name="upload" small />
              Upload files
            </MenuItem>
            <MenuItem onAction={() => directory.current?.click()}>
              <Icon name="archive" small />
              Upload a folder
            </MenuItem>
            <MenuItem onAction={onNewFolder}>
              <Icon name="tree" small />
              New folder
            </MenuItem>
            <MenuItem onAction={() => edited.set({ folder, extension: '.md' })}>
              <Icon name="rename" small />
              New note
            </MenuItem>
            <MenuItem onAction={() => edited.set({ folder, extension: '.txt' })}>
              <Icon name="text" small />
              New text file
            </MenuItem>
          </Menu>
        </Popover>
      </MenuTrigger>
      <input
        ref={files}
        type="file"
        multiple
        hidden
        data-testid="files"
        onChange={() => choose(files.current)}
      />
      <input
        ref={directory}
        type="file"
        multiple
        hidden
        {...{ webkitdirectory: '' }}
        onChange={() => choose(directory.current)}
      />
    </>
  )
}
