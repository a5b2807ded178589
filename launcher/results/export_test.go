package results

// Kill closes the files of d without saving anything, as the system does when a launcher is killed.
func (d *Dir) Kill() {
	d.table.Close()
	d.outputs.Close()
}
