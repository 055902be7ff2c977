class AddBody < ActiveRecord::Migration[7.2]
  def change
    add_column :posts, :body, :text
  end
end
