class CreatePosts < ActiveRecord::Migration[7.2]
  def change
    create_table(:posts) { |table| table.text :title }
  end
end
